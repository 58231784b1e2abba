<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Context\RequestContext;
use MediaWiki\Exception\HttpError;
use MediaWiki\MediaWikiServices;
use MediaWiki\Request\WebRequest;

// MediaWiki 1.43 has this class in the global namespace.
if ( !class_exists( HttpError::class ) ) {
	class_alias( \HttpError::class, HttpError::class );
}

/**
 * The response to a request whose session cannot be read or stored. It changes no cookies, so users stay logged in.
 *
 * MediaWiki reads the session before it starts an API, and the formatters of the APIs need a user. So this class
 * formats their errors itself.
 */
class SessionsUnavailable extends HttpError {
	public const API_MESSAGE = 'apierror-kask-sessions-unavailable';
	private const API_CODE = 'kask-sessions-unavailable';
	private const RETRY_AFTER_SECONDS = 5;

	/** @param bool $isLogin Whether the page of a login or of an account creation has failed */
	public function __construct( private readonly bool $isLogin = false ) {
		parent::__construct( 503, 'The session store is unavailable' );
	}

	/** Sets the headers that all responses in an outage have. */
	public static function setHeaders( WebRequest $request ): void {
		// These cookies would name a session that is not stored.
		header_remove( 'Set-Cookie' );
		$request->response()->header( 'Retry-After: ' . self::RETRY_AFTER_SECONDS );
		$request->response()->header( 'Cache-Control: no-store' );
	}

	/** Returns 200 for mw.Api, which VisualEditor and the skins use: it ignores the body of a 503. */
	public static function apiStatus( WebRequest $request ): int {
		return $request->getHeader( 'X-Requested-With' ) === 'XMLHttpRequest' ? 200 : 503;
	}

	/** @inheritDoc */
	public function report(): void {
		$request = RequestContext::getMain()->getRequest();
		[ $type, $body ] = match ( MW_ENTRY_POINT ) {
			'api' => self::formatForActionApi( $request ),
			'rest' => self::formatForRestApi(),
			default => [ 'text/html', ( new OutagePage( $request, $this->isLogin ) )->getHtml() ],
		};
		self::setHeaders( $request );
		$response = $request->response();
		$response->statusHeader( MW_ENTRY_POINT === 'api' ? self::apiStatus( $request ) : 503 );
		if ( MW_ENTRY_POINT === 'api' ) {
			$response->header( 'MediaWiki-API-Error: ' . self::API_CODE );
		}
		// The response is the same for all users, so every site may read it.
		if ( MW_ENTRY_POINT === 'api' && $request->getRawVal( 'origin' ) === '*' ) {
			$response->header( 'Access-Control-Allow-Origin: *' );
		}
		$response->header( "Content-Type: $type; charset=utf-8" );
		// The page repeats posted data, and has a button that saves an edit.
		$response->header( 'X-Frame-Options: DENY' );
		$response->header( "Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'" );
		print $body;
	}

	/** @return string[] Media type and body */
	private static function formatForActionApi( WebRequest $request ): array {
		$text = OutagePage::text( self::API_MESSAGE );
		$isVersion2 = in_array( $request->getRawVal( 'formatversion' ), [ '2', 'latest' ], true );
		$details = match ( $request->getRawVal( 'errorformat' ) ) {
			'html' => [ ( $isVersion2 ? 'html' : '*' ) => htmlspecialchars( $text ) ],
			'plaintext', 'wikitext' => [ ( $isVersion2 ? 'text' : '*' ) => $text ],
			'raw' => [ 'key' => self::API_MESSAGE, 'params' => [] ],
			'none' => [],
			default => null,
		};
		$result = $details === null
			? [ 'error' => [ 'code' => self::API_CODE, 'info' => $text ] ]
			: [ 'errors' => [ [ 'code' => self::API_CODE ] + $details + [ 'module' => 'main' ] ] ];
		$xml = '<?xml version="1.0"?><api><error code="%s" info="%s" /></api>';
		return match ( $request->getRawVal( 'format' ) ) {
			'xml' => [ 'text/xml', sprintf( $xml, self::API_CODE, htmlspecialchars( $text ) ) ],
			'php' => [ 'application/vnd.php.serialized', serialize( $result ) ],
			default => [ 'application/json', json_encode( $result ) ],
		};
	}

	/** @return string[] Media type and body */
	private static function formatForRestApi(): array {
		$language = MediaWikiServices::getInstance()->getContentLanguage()->getHtmlCode();
		return [ 'application/json', json_encode( [
			'errorKey' => self::API_MESSAGE,
			'messageTranslations' => [ $language => OutagePage::text( self::API_MESSAGE ) ],
			'httpCode' => 503,
			'httpReason' => 'Service Unavailable',
		] ) ];
	}
}
