<?php

namespace MediaWiki\Extension\Kask;

use ErrorPageError;
use MediaWiki\Api\ApiBase;
use MediaWiki\Api\ApiUsageException;
use MediaWiki\Session\BotPasswordSessionProvider;
use MediaWiki\Session\Session;
use MediaWiki\Session\SessionBackend;
use MediaWiki\User\User;

/**
 * Closes the key at a logout, and stops a logout whose delete Kask does not confirm. Core ignores the result of the
 * delete: it reports success and clears the cookies, without which the user cannot try again.
 */
class LogoutHooks {
	private static ?string $closedId = null;

	public static function onUserLogout( User $user ): void {
		$session = $user->getRequest()->getSession();
		// In the other cases core leaves the session as it is.
		if ( $session->canSetUser() && $session->getUser()->equals( $user ) ) {
			self::endSession( $session );
		}
	}

	/**
	 * Covers bot passwords, whose logout does not run the hook UserLogout. The API has checked the token at this point.
	 */
	public static function onApiCheckCanExecute( ApiBase $module ): void {
		if ( $module->getModulePath() !== 'logout' ) {
			return;
		}
		$session = $module->getRequest()->getSession();
		if ( $session->getProvider() instanceof BotPasswordSessionProvider ) {
			self::endSession( $session );
		}
	}

	/** Runs before each write. A session that another extension stores again after the logout needs an open key. */
	public static function onSessionMetadata( SessionBackend $session ): void {
		if ( $session->isPersistent() && $session->getId() === self::$closedId ) {
			self::$closedId = null;
			$session->resetId();
		}
	}

	/** Deletes the session before core does. Core then sends no second delete. */
	private static function endSession( Session $session ): void {
		// The cookies do not change until this variable goes out of scope.
		$delay = $session->delaySave();
		$failedBefore = KaskBagOStuff::countFailedDeletes();
		// Other providers derive the ID from the credentials, so the next login has the same key.
		KaskBagOStuff::$idToClose = $session->getProvider()->persistsSessionId() ? $session->getId() : null;
		$session->unpersist();
		if ( KaskBagOStuff::countFailedDeletes() === $failedBefore ) {
			self::$closedId = KaskBagOStuff::$idToClose;
			return;
		}
		$session->persist();
		throw MW_ENTRY_POINT === 'api'
			? ApiUsageException::newWithMessage( null, 'apierror-kask-logout-unconfirmed' )
			: new ErrorPageError( 'kask-logout-unconfirmed-title', 'kask-logout-unconfirmed-text' );
	}
}
