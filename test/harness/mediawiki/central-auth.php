<?php
// Stands in for CentralAuth, with its keys, its cookies and its order of writes. The user's token replaces the global one.
use MediaWiki\Deferred\DeferredUpdates;
use MediaWiki\MediaWikiServices;
use MediaWiki\Request\FauxRequest;
use MediaWiki\Session\CookieSessionProvider;
use MediaWiki\Session\SessionInfo;
use MediaWiki\Session\SessionManager;
use MediaWiki\Session\UserInfo;
use MediaWiki\User\User;

class CentralProvider extends CookieSessionProvider {
	private const ID = 'CentralAuth::centralSessionId';
	private const COOKIE = [ 'prefix' => 'centralauth_' ];

	public function provideSessionInfo( $request ) {
		// With "Keep me logged in", the central session is first read when the cookies are set.
		if ( $request->getCookie( 'Token' ) !== null ) {
			return parent::provideSessionInfo( $request );
		}
		$centralId = $request->getCookie( 'Session', 'centralauth_' );
		$store = self::store();
		$central = $centralId !== null ? $store->get( $store->makeGlobalKey( 'session', 'centralauth', $centralId ) ) : false;
		if ( !$central ) {
			// The local session alone logs no user in.
			$info = parent::provideSessionInfo( $request );
			return $info?->getUserInfo()->isAnon() ? $info : null;
		}
		$user = UserInfo::newFromName( $central['user'], true );
		$id = $request->getCookie( '_session' );
		return $user->getToken() !== $central['token'] ? null : new SessionInfo( $this->priority, [
			'provider' => $this, 'userInfo' => $user, 'persisted' => true, 'remembered' => false,
		] + ( SessionManager::validateSessionId( $id ) ? [ 'id' => $id ] : [] ) );
	}

	/** Runs at a login, after the local session has expired, and when a wiki creates the local account. */
	public function sessionIdWasReset( $session, $oldId ) {
		$session->getSession( new FauxRequest() )->set( self::ID, bin2hex( random_bytes( 16 ) ) );
	}

	public function persistSession( $session, $request ) {
		parent::persistSession( $session, $request );
		$user = $session->getUser();
		if ( $user->isRegistered() ) {
			$id = $session->getData()[self::ID] ?? $request->getCookie( 'Session', 'centralauth_' );
			$store = self::store();
			$central = [ 'user' => $user->getName(), 'token' => $user->getToken() ];
			$key = $store->makeGlobalKey( 'session', 'centralauth', $id );
			// CentralAuth also reads an ID that it has just made.
			$store->set( $key, $central + ( $store->get( $key ) ?: [] ), $store::TTL_DAY );
			$request->response()->setCookie( 'Session', $id, null, self::COOKIE );
		}
	}

	public function unpersistSession( $request ) {
		parent::unpersistSession( $request );
		$request->response()->clearCookie( 'Session', self::COOKIE );
	}

	public static function onUserLogout( User $user ): void {
		$name = $user->getName();
		DeferredUpdates::addCallableUpdate( static function () use ( $name ) {
			$user = User::newFromName( $name );
			$user->setToken();
			$user->saveSettings();
		} );
	}

	/** At an automatic login on another domain, CentralAuth adds to the session of an ID that is in no cookie there. */
	public static function autoLogIn( string $id ): void {
		$store = self::store();
		$key = $store->makeGlobalKey( 'session', 'centralauth', $id );
		$store->set( $key, [ 'remember' => false ] + ( $store->get( $key ) ?: [] ), $store::TTL_DAY );
	}

	private static function store() {
		return MediaWikiServices::getInstance()->getObjectCacheFactory()->getInstance( 'sessions' );
	}
}

$wgSessionProviders[CookieSessionProvider::class]['class'] = CentralProvider::class;
// The cache of users can return the previous token for a second.
$wgMainCacheType = CACHE_NONE;
// A handler that is registered by code runs after those of all extensions.
$wgExtensionFunctions[] = static function () {
	MediaWikiServices::getInstance()->getHookContainer()->register( 'UserLogout', 'CentralProvider::onUserLogout' );
	// Makes the local session like that of another wiki, which the user has last visited with this central ID.
	if ( isset( $_GET['centralId'] ) ) {
		RequestContext::getMain()->getRequest()->getSession()->set( 'CentralAuth::centralSessionId', $_GET['centralId'] );
	}
	// Stores both sessions and sets the cookies, as a renewal does.
	if ( isset( $_GET['renew'] ) ) {
		$session = RequestContext::getMain()->getRequest()->getSession();
		$session->setUser( $session->getUser() );
	}
	if ( isset( $_GET['autoLogIn'] ) ) {
		CentralProvider::autoLogIn( $_GET['autoLogIn'] );
	}
};
