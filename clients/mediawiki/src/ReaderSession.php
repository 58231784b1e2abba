<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Context\RequestContext;
use MediaWiki\MainConfigNames;
use MediaWiki\MediaWikiServices;
use MediaWiki\Request\WebRequest;
use MediaWiki\Session\CookieSessionProvider;
use MediaWiki\Session\SessionManager;
use MediaWiki\Session\UserInfo;

/**
 * Lets visitors, and users whom their cookies verify, read during an outage, with an empty session that is never
 * stored. If the session were absent instead, core would replace it, and wait for several more requests to Kask.
 */
class ReaderSession {
	/** Returns a substitute for the session with this key, or null if the request needs the stored one. */
	public static function substitute( string $key ): ?array {
		$request = RequestContext::getMain()->getRequest();
		// CentralAuth's provider reads other keys, and would call this method again.
		if ( !$request->hasSafeMethod() || !preg_match( '/:MWSession:([^:]+)$/', $key, $match ) ) {
			return null;
		}
		$services = MediaWikiServices::getInstance();
		$config = $services->getMainConfig();
		// MediaWiki 1.43 lacks the service, and later releases deprecate singleton().
		$manager = $services->has( 'SessionManager' )
			? $services->get( 'SessionManager' )
			: SessionManager::singleton();
		foreach ( array_column( $config->get( MainConfigNames::SessionProviders ), 'class' ) as $class ) {
			$provider = $manager->getProvider( $class );
			// The provider knows which cookies name a user. Other kinds of providers may consume a nonce in this call.
			$info = $provider instanceof CookieSessionProvider ? $provider->provideSessionInfo( $request ) : null;
			$user = $info?->getUserInfo();
			if ( $user && $info->getId() === $match[1] && self::mayRead( $user, $request ) ) {
				return [ 'data' => [], 'metadata' => [
					'provider' => (string)$provider,
					'userId' => $user->getId(),
					'userName' => $user->getName(),
					'userToken' => null,
					'expires' => time() + $config->get( MainConfigNames::ObjectCacheSessionExpiry ),
				] ];
			}
		}
		return null;
	}

	private static function mayRead( UserInfo $user, WebRequest $request ): bool {
		// A client of the API would keep an edit token that the stored session does not accept.
		$asksForToken = str_contains( $request->getRawVal( 'meta' ) ?? '', 'tokens' );
		// Core accepts a session as proof of the user, and any client can send a cookie that only names an account.
		return $user->isAnon() || ( $user->isVerified() && !$asksForToken );
	}
}
