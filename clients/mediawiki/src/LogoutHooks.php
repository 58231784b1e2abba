<?php

namespace MediaWiki\Extension\Kask;

use MediaWiki\Api\ApiBase;
use MediaWiki\Api\ApiUsageException;
use MediaWiki\Request\FauxRequest;
use MediaWiki\Session\BotPasswordSessionProvider;
use MediaWiki\Session\Session;
use MediaWiki\Session\SessionBackend;
use MediaWiki\SpecialPage\SpecialPage;
use MediaWiki\User\User;

/**
 * Closes the key at a logout, and reports a logout whose delete Kask does not confirm. Core ignores the result of the
 * delete: it reports success and clears the cookies, without which the user cannot try again.
 *
 * The logout itself is never interrupted: other extensions, such as CentralAuth, end their logins in its hooks.
 */
class LogoutHooks {
	private static ?string $endingId = null;

	public static function onUserLogout( User $user ): void {
		$session = $user->getRequest()->getSession();
		// In the other cases core leaves the session as it is.
		if ( $session->canSetUser() && $session->getUser()->equals( $user ) ) {
			self::expectDelete( $session );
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
			self::expectDelete( $session );
		}
	}

	/** Runs before each write. A session that another extension stores again after the logout needs an open key. */
	public static function onSessionMetadata( SessionBackend $session ): void {
		$id = $session->getId();
		$isClosed = $id === KaskBagOStuff::$idToClose && KaskBagOStuff::isDeleteConfirmed( $id ) !== null;
		if ( $isClosed && $session->isPersistent() ) {
			$session->resetId();
		}
	}

	public static function onSpecialPageAfterExecute( SpecialPage $page ): void {
		if ( self::isUnconfirmed() ) {
			self::keepCookies( $page->getRequest()->getSession() );
			$page->getOutput()->showErrorPage( 'kask-logout-unconfirmed-title', 'kask-logout-unconfirmed-text' );
		}
	}

	public static function onAPIAfterExecute( ApiBase $module ): void {
		if ( self::isUnconfirmed() ) {
			self::keepCookies( $module->getRequest()->getSession() );
			throw ApiUsageException::newWithMessage( null, 'apierror-kask-logout-unconfirmed' );
		}
	}

	private static function expectDelete( Session $session ): void {
		self::$endingId = $session->getId();
		// Other providers derive the ID from the credentials, so the next login has the same key.
		KaskBagOStuff::$idToClose = $session->getProvider()->persistsSessionId() ? $session->getId() : null;
	}

	private static function isUnconfirmed(): bool {
		return self::$endingId !== null && KaskBagOStuff::isDeleteConfirmed( self::$endingId ) === false;
	}

	/**
	 * Removes the cookies of the session's provider from the response. Setting them again would undo the logout of an
	 * extension that has changed the user's token.
	 */
	private static function keepCookies( Session $session ): void {
		$probe = new FauxRequest();
		$session->getProvider()->unpersistSession( $probe );
		$kept = $probe->response()->getCookies();
		$headers = headers_list();
		header_remove( 'Set-Cookie' );
		foreach ( $headers as $header ) {
			if ( preg_match( '/^Set-Cookie: *([^=]+)/i', $header, $match ) && !isset( $kept[$match[1]] ) ) {
				header( $header, false );
			}
		}
	}
}
