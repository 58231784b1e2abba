<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Context\RequestContext;
use MediaWiki\MainConfigNames;
use MediaWiki\MediaWikiServices;
use MediaWiki\Session\CookieSessionProvider;
use MediaWiki\Session\SessionManager;

/**
 * Lets a visitor who is not logged in read during an outage, with an empty session that is never stored. If the session
 * were absent instead, core would replace the cookie, and wait for several more requests to Kask.
 */
class ReaderSession {
	/** Returns a substitute for the session with this key, or null if the request needs the stored one. */
	public static function substitute( string $key ): ?array {
		$request = RequestContext::getMain()->getRequest();
		// CentralAuth's provider reads other keys, and would call this method again.
		if ( !$request->hasSafeMethod() || !preg_match( '/:MWSession:([^:]+)$/', $key, $match ) ) {
			return null;
		}
		$config = MediaWikiServices::getInstance()->getMainConfig();
		foreach ( array_column( $config->get( MainConfigNames::SessionProviders ), 'class' ) as $class ) {
			$provider = SessionManager::singleton()->getProvider( $class );
			// The provider knows which cookies name a user. Other kinds of providers may consume a nonce in this call.
			$info = $provider instanceof CookieSessionProvider ? $provider->provideSessionInfo( $request ) : null;
			if ( $info?->getId() === $match[1] && $info->getUserInfo()?->isAnon() ) {
				return [ 'data' => [], 'metadata' => [
					'provider' => (string)$provider,
					'userId' => 0,
					'userName' => null,
					'userToken' => null,
					'expires' => time() + $config->get( MainConfigNames::ObjectCacheSessionExpiry ),
				] ];
			}
		}
		return null;
	}
}
