<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Output\OutputPage;

/**
 * Shows the outage page instead of a form that cannot be saved. A user with "Keep me logged in" gets pages even if the
 * session can be neither read nor stored. The edit token of a form then comes from a new secret, which Kask does not
 * have, so core would refuse the form after the user has filled it in.
 */
class FormHooks {
	/** The field for the edit token in core's forms. Wikitext cannot produce this element. */
	private const TOKEN_FIELD = '/<input\b[^>]*\sname=["\']wpEditToken["\']/';

	public static function onBeforePageDisplay( OutputPage $output ): void {
		$request = $output->getRequest();
		// The response to a POST may report a change or hold the user's text. A visitor's token needs no session.
		if ( !$request->hasSafeMethod() || !$output->getUser()->isRegistered() ) {
			return;
		}
		$id = $request->getSession()->getId();
		$isSecretLost = KaskBagOStuff::hasLastWriteFailed( $id ) && !KaskBagOStuff::wasRead( $id );
		if ( $isSecretLost && preg_match( self::TOKEN_FIELD, $output->getHTML() ) ) {
			throw new SessionsUnavailable();
		}
	}
}
