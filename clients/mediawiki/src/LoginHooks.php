<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Api\ApiBase;
use MediaWiki\Api\ApiUsageException;
use MediaWiki\Request\WebRequest;
use MediaWiki\Session\SessionBackend;
use MediaWiki\SpecialPage\LoginSignupSpecialPage;
use MediaWiki\SpecialPage\SpecialPage;

/**
 * Stops a login whose session is not stored. Core ignores the result of the write: it reports success, or that the
 * browser has cookies disabled.
 */
class LoginHooks {
	public static function onSpecialPageAfterExecute( SpecialPage $page ): void {
		if ( $page instanceof LoginSignupSpecialPage && !self::storeSession( $page->getRequest() ) ) {
			throw new SessionsUnavailable( isLogin: true );
		}
	}

	public static function onAPIAfterExecute( ApiBase $module ): void {
		$request = $module->getRequest();
		if ( self::isLogin( $module ) && !self::storeSession( $request ) ) {
			SessionsUnavailable::setHeaders( $request );
			$status = SessionsUnavailable::apiStatus( $request );
			throw ApiUsageException::newWithMessage( null, SessionsUnavailable::API_MESSAGE, httpCode: $status );
		}
	}

	/**
	 * Withholds the cookie of a session that is not stored. CentralAuth replaces its session, which other wikis share,
	 * whenever the local one gets a new ID, for example after it has expired. The previous one is still valid.
	 *
	 * @param string $name
	 * @param mixed $value
	 */
	public static function onWebResponseSetCookie( $name, $value ): bool {
		return !is_string( $value ) ||
			!( KaskBagOStuff::hasLastWriteFailed( $value ) || KaskBagOStuff::isOutdated( $value ) );
	}

	/**
	 * Makes CentralAuth replace an outdated central session. After a change of the password or a logout, the user's
	 * sessions on other wikis still name it, and would never renew a valid one.
	 *
	 * @param SessionBackend $session
	 * @param array $metadata
	 * @param WebRequest[] $requests
	 */
	public static function onSessionMetadata( SessionBackend $session, array $metadata, array $requests ): void {
		$centralId = $session->getData()[KaskBagOStuff::CENTRAL_ID] ?? '';
		if ( !$session->isPersistent() || !KaskBagOStuff::isOutdated( $centralId ) ) {
			return;
		}
		$provider = $session->getProvider();
		// The local ID stays, because other requests of the browser may be using it.
		$provider->sessionIdWasReset( $session, $session->getId() );
		foreach ( $requests as $request ) {
			$provider->persistSession( $session, $request );
		}
	}

	private static function isLogin( ApiBase $module ): bool {
		$tokenTypes = $module->getRequest()->getRawVal( 'type' ) ?? '';
		return match ( $module->getModulePath() ) {
			'login', 'clientlogin' => true,
			// Bots that are logged in ask for all types at once.
			'query+tokens' => !$module->getUser()->isRegistered() && preg_match( '/login|createaccount/', $tokenTypes ),
			default => false,
		};
	}

	private static function storeSession( WebRequest $request ): bool {
		$session = $request->getSession();
		// Providers such as OAuth log in each request, without a stored session.
		if ( !$session->getProvider()->persistsSessionId() ) {
			return true;
		}
		$session->save();
		return !KaskBagOStuff::hasLastWriteFailed( $session->getId() ) &&
			!KaskBagOStuff::hasLastWriteFailed( $session->get( KaskBagOStuff::CENTRAL_ID ) ?? '' );
	}
}
