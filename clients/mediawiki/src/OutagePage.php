<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Html\Html;
use MediaWiki\MainConfigNames;
use MediaWiki\MediaWikiServices;
use MediaWiki\Request\WebRequest;

/** The HTML of SessionsUnavailable. It uses no skin, because a skin needs the user, who is in the session. */
class OutagePage {
	/** The edit form of core has no password. An extension might add one. */
	private const PASSWORD_FIELD = '/pass|pwd|retype/i';
	/** The fonts and colours are those of MediaWiki's design system, Codex. */
	private const STYLE = <<<'CSS'
		body { margin: 0; font: 1rem/1.6 sans-serif; color: #202122; background: #fff; overflow-wrap: break-word; }
		header { padding: 0.75rem 1rem; font-size: 1.25rem; background: #f8f9fa; border-bottom: 1px solid #c8ccd1; }
		header, h1 { font-family: 'Linux Libertine', Georgia, Times, serif; }
		main { max-width: 50rem; margin: 0 auto; padding: 0 1rem 2rem; }
		h1 { font-size: 1.8rem; font-weight: normal; line-height: 1.375; border-bottom: 1px solid #a2a9b1; }
		label { font-weight: bold; }
		textarea { box-sizing: border-box; width: 100%; margin-bottom: 0.75rem; padding: 0.5rem;
			font: 1rem/1.4 monospace; border: 1px solid #72777d; border-radius: 2px; }
		button, a { display: inline-block; padding: 0.6rem 1rem; font: inherit; font-weight: bold; color: #fff;
			background: #36c; border: 0; border-radius: 2px; text-decoration: none; cursor: pointer; }
		CSS;

	public function __construct( private readonly WebRequest $request, private readonly bool $isLogin ) {
	}

	/** Returns a message in the language of the wiki. It is not parsed, because the parser may load the user. */
	public static function text( string $key ): string {
		return wfMessage( $key )->inContentLanguage()->plain();
	}

	public function getHtml(): string {
		$services = MediaWikiServices::getInstance();
		$language = $services->getContentLanguage();
		$site = $services->getMainConfig()->get( MainConfigNames::Sitename );
		[ $titleKey, $textKey, $control ] = $this->getContent();
		$title = self::text( $titleKey );
		$head = Html::element( 'meta', [ 'name' => 'viewport', 'content' => 'width=device-width, initial-scale=1' ] ) .
			Html::element( 'title', [], "$title - $site" ) .
			Html::inlineStyle( self::STYLE );
		$main = Html::element( 'h1', [], $title ) . Html::element( 'p', [], self::text( $textKey ) ) . $control;
		$body = Html::element( 'header', [], $site ) . Html::rawElement( 'main', [], $main );
		return "<!DOCTYPE html>\n" . Html::rawElement(
			'html',
			[ 'lang' => $language->getHtmlCode(), 'dir' => $language->getDir() ],
			Html::rawElement( 'head', [], $head ) . Html::rawElement( 'body', [], $body )
		);
	}

	/** @return string[] Message keys of the title and the text, and the HTML below them */
	private function getContent(): array {
		// Unlike a reload, this link does not post a form again.
		$link = Html::element( 'a', [ 'href' => '' ], self::text( 'kask-outage-retry' ) );
		return match ( true ) {
			$this->isLogin => [ 'kask-outage-title', 'kask-outage-login-text', $link ],
			!$this->request->wasPosted() => [ 'kask-outage-title', 'kask-outage-text', $link ],
			$this->isEdit() => [ 'kask-outage-edit-title', 'kask-outage-edit-text', $this->getEditForm() ],
			default => [ 'kask-outage-title', 'kask-outage-form-text', '' ],
		};
	}

	private function isEdit(): bool {
		return in_array( $this->request->getRawVal( 'action' ), [ 'edit', 'submit' ], true ) &&
			is_string( $this->request->getPostValues()['wpTextbox1'] ?? null );
	}

	/**
	 * Returns a form that repeats the request: to the same URL, with the same button and the same edit token. So core
	 * still rejects a forged request, and does not save the edit anonymously if the session has expired.
	 */
	private function getEditForm(): string {
		$fields = $this->request->getPostValues();
		// Browsers drop the first line break of a text box.
		$text = "\n" . $fields['wpTextbox1'];
		$html = Html::label( self::text( 'yourtext' ), 'wpTextbox1' ) .
			Html::element( 'textarea', [ 'name' => 'wpTextbox1', 'id' => 'wpTextbox1', 'rows' => 14 ], $text );
		unset( $fields['wpTextbox1'] );
		// Fields of extensions may be a part of the content, and may be arrays.
		foreach ( array_filter( explode( '&', http_build_query( $fields, '', '&' ) ) ) as $field ) {
			[ $name, $value ] = array_map( 'urldecode', explode( '=', $field, 2 ) );
			if ( !preg_match( self::PASSWORD_FIELD, $name ) ) {
				$html .= Html::hidden( $name, $value );
			}
		}
		$html .= Html::element( 'button', [], self::text( 'kask-outage-retry' ) );
		return Html::rawElement( 'form', [ 'method' => 'post', 'enctype' => 'multipart/form-data' ], $html );
	}
}
