<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Exception\HttpError;

// MediaWiki 1.43 has this class in the global namespace.
if ( !class_exists( HttpError::class ) ) {
	class_alias( \HttpError::class, HttpError::class );
}

/**
 * The error page for requests whose session cannot be read. It deletes no cookies, so users are still logged in afterwards.
 *
 * The text is not an interface message, because the session contains the language of the user.
 */
class SessionsUnavailable extends HttpError {
	private const TEXT = 'This wiki cannot read sessions at the moment. If you were logged in, you still are. ' .
		'Please reload this page in a few seconds.';
	private const RETRY_AFTER_SECONDS = 5;

	/** @param string|bool $text `true` for the default */
	public function __construct( string|bool $text ) {
		parent::__construct( 503, is_string( $text ) ? $text : self::TEXT, $GLOBALS['wgSitename'] );
	}

	/** @inheritDoc */
	public function report(): void {
		header( 'Retry-After: ' . self::RETRY_AFTER_SECONDS );
		header( 'Cache-Control: no-store' );
		parent::report();
	}
}
