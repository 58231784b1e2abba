<?php

namespace MediaWiki\Extension\Kask;

use InvalidArgumentException;
use MediaWiki\Context\RequestContext;
use MediaWiki\Extension\Kask\Generated\Settings;
use MediaWiki\MainConfigNames;
use MediaWiki\MediaWikiServices;
use Wikimedia\ObjectCache\RESTBagOStuff;

/**
 * Stores sessions in Kask. Core's class serializes and signs the values. This class adds their expiry, closes the
 * key at a logout, and answers 503 if the session of a cookie cannot be read.
 */
class KaskBagOStuff extends RESTBagOStuff {
	/** The field of a local session that names its session of CentralAuth */
	public const CENTRAL_ID = 'CentralAuth::centralSessionId';
	/** The field of a local session with the keys of the sessions that it has replaced, if their deletes have failed */
	private const UNDELETED_KEYS = 'Kask::undeletedKeys';
	/** The keys of core's sessions and of CentralAuth's. The lock of a session does not match. */
	private const SESSION_KEY = '/:MWSession:[^:]+$|^global:session:[^:]+:[^:]+$/';
	private const MAX_KEY_BYTES = 1024;

	// Static, because the hooks cannot reach a store that is inside another one, such as MultiWriteBagOStuff.
	/** The session of a logout, whose delete closes its key. Core uses other keys again, such as those of OAuth. */
	public static ?string $idToClose = null;
	/** @var array<string,bool> By session ID */
	private static array $isDeleteConfirmed = [];
	/** @var array<string,bool> By session ID */
	private static array $lastWriteFailed = [];
	/** @var array<string,true> By session ID */
	private static array $isOutdated = [];
	/** @var array<string,true> By session ID */
	private static array $wasRead = [];
	/** @var array<string,true> Central IDs in the local sessions that were read */
	private static array $earlierCentralIds = [];
	private static bool $isUserKnown = false;

	private KaskHttpClient $kask;
	private bool $outagePage;
	/**
	 * @var array<string,true> Sessions that are not written. After a failed read, MediaWiki would replace the session
	 *  with an empty one. A failed delete may still take effect.
	 */
	private array $unwritable = [];
	/** @var array<string,bool> Unread central sessions whose ID may just have been made at a login */
	private array $mayBeNew = [];
	/** @var array<string,?array> User and token of the sessions that were read */
	private array $storedLogins = [];
	/** @var array<string,string[]> The field UNDELETED_KEYS of the sessions that were read */
	private array $storedUndeletedKeys = [];
	/** @var string[] The sessions that this request has replaced, but could not delete */
	private array $undeletedKeys = [];

	/**
	 * @param array $params Those of RESTBagOStuff and KaskHttpClient, and
	 *  - outagePage: with `false`, a session that cannot be read counts as absent, as in core
	 *  - allowUnsigned: with `true`, `hmac_key` is optional for JSON. Unsigned PHP would let the storage run code.
	 */
	public function __construct( array $params ) {
		// Without a key, core accepts every value. A missing variable must not have this effect.
		$key = $params['hmac_key'] ?? '';
		$mayBeUnsigned = ( $params['allowUnsigned'] ?? false ) === true
			&& ( $params['serialization_type'] ?? null ) === 'JSON';
		if ( !is_string( $key ) || ( $key === '' && !$mayBeUnsigned ) ) {
			throw new InvalidArgumentException(
				'The hmac_key that signs sessions is missing or empty. allowUnsigned requires serialization_type JSON.'
			);
		}
		if ( !empty( $params['client'] ) ) {
			throw new InvalidArgumentException( 'The option client is not supported: this class has its own' );
		}
		if ( !empty( $params['url'] ) ) {
			$params['url'] = Settings::baseUrl( $params['url'] );
		}
		$this->kask = new KaskHttpClient( $params );
		$this->outagePage = KaskHttpClient::flag( $params, 'outagePage' ) ?? true;
		// The Go service before Kask accepts no other method.
		$params['httpParams']['writeMethod'] ??= 'POST';
		// Reports of duplicate reads contain session keys.
		parent::__construct( [ 'client' => $this->kask, 'reportDupes' => false ] + $params );
	}

	/** Runs when MediaWiki has found the user of the request, which is before it is fully initialised. */
	public static function onSessionCheckInfo(): void {
		self::$isUserKnown = true;
	}

	/** Returns whether Kask has confirmed all deletes of a session in this request, or null if there was none. */
	public static function isDeleteConfirmed( string $sessionId ): ?bool {
		return self::$isDeleteConfirmed[$sessionId] ?? null;
	}

	/** Returns whether this request has changes of a session that are not stored. */
	public static function hasLastWriteFailed( string $sessionId ): bool {
		return self::$lastWriteFailed[$sessionId] ?? false;
	}

	/** Returns whether Kask has returned a session in this request. A new session or a substitute was not read. */
	public static function wasRead( string $sessionId ): bool {
		return isset( self::$wasRead[$sessionId] );
	}

	/** Returns whether a write of a session was skipped, because it could have changed the stored token. */
	public static function isOutdated( string $sessionId ): bool {
		return isset( self::$isOutdated[$sessionId] );
	}

	/** @inheritDoc */
	public function set( $key, $value, $exptime = 0, $flags = 0 ): bool {
		$isStored = parent::set( $key, $value, $exptime, $flags );
		// Without an outage page, another store may have the session.
		if ( $this->outagePage && self::isSession( $key ) ) {
			self::$lastWriteFailed[self::idOf( $key )] = !$isStored;
		}
		return $isStored;
	}

	/** @inheritDoc */
	protected function doGet( $key, $flags = 0, &$casToken = null ): mixed {
		if ( self::isMalformedSession( $key ) ) {
			$casToken = null;
			return false;
		}
		try {
			$value = parent::doGet( $key, $flags, $casToken );
		} catch ( KaskRequestFailed $failure ) {
			if ( !self::isSession( $key ) ) {
				return $this->fail( $failure );
			}
			$isInCookie = in_array( self::idOf( $key ), $_COOKIE, true );
			$this->unwritable[$key] = true;
			$this->mayBeNew[$key] = !$isInCookie && MW_ENTRY_POINT !== 'cli' && !str_contains( $key, ':MWSession:' );
			// The error only keeps MediaWiki from deleting the cookies while it looks for the user. A later error would
			// interrupt an action: after a change of the password, the browser would not get the new token.
			if ( $this->outagePage && $isInCookie && !self::$isUserKnown && !headers_sent() ) {
				return ReaderSession::substitute( $key ) ?? throw new SessionsUnavailable();
			}
			return $this->fail( $failure );
		}
		if ( $value !== false && self::isSession( $key ) ) {
			self::$wasRead[self::idOf( $key )] = true;
			$this->storedLogins[$key] = self::loginOf( $value );
			if ( is_array( $value ) && isset( $value['data'][self::CENTRAL_ID] ) ) {
				self::$earlierCentralIds[$value['data'][self::CENTRAL_ID]] = true;
			}
			$this->storedUndeletedKeys[$key] = self::undeletedKeysOf( $value );
			$value = $this->withStoredExpiry( $value );
		} elseif ( $this->kask->hasReceivedValue && self::isSession( $key ) ) {
			// A web request must be able to replace the session: with OAuth, for example, its ID never changes.
			if ( MW_ENTRY_POINT === 'cli' ) {
				$this->unwritable[$key] = true;
			}
			$this->logger->error( 'Ignored a session in Kask: it does not match hmac_key or serialization_type' );
		}
		return $value;
	}

	/** @inheritDoc */
	protected function doSet( $key, $value, $exptime = 0, $flags = 0 ): bool {
		// At an automatic login, CentralAuth writes an existing session without its user, whom it expects to have read.
		$isLogin = ( $this->mayBeNew[$key] ?? false ) && is_array( $value )
			&& ( isset( $value['user'], $value['token'] ) || isset( $value['pending_name'] ) );
		if ( isset( $this->unwritable[$key] ) && !$isLogin ) {
			return false;
		}
		// A new token has to end all earlier sessions of its user. The browser continues with a new ID.
		if ( $this->mayChangeToken( $key, $value ) ) {
			self::$isOutdated[self::idOf( $key )] = true;
			return true;
		}
		if ( $this->undeletedKeys && str_contains( $key, ':MWSession:' ) && self::loginOf( $value ) ) {
			$keys = array_unique( [ ...self::undeletedKeysOf( $value ), ...$this->undeletedKeys ] );
			$value['data'][self::UNDELETED_KEYS] = array_values( $keys );
		}
		$this->kask->ttlSeconds = $this->getExpirationAsTTL( $exptime );
		try {
			return parent::doSet( $key, $value, $exptime, $flags );
		} catch ( KaskRequestFailed $failure ) {
			return $this->fail( $failure );
		}
	}

	/** @inheritDoc */
	protected function doDelete( $key, $flags = 0 ): bool {
		if ( self::isMalformedSession( $key ) ) {
			return true;
		}
		$isLogout = self::$idToClose !== null && str_ends_with( $key, ':MWSession:' . self::$idToClose );
		$earlierKeys = $isLogout ? $this->storedUndeletedKeys[$key] ?? [] : [];
		foreach ( $earlierKeys as $earlierKey ) {
			if ( !$this->sendDelete( $earlierKey, isFinal: true ) ) {
				self::$isDeleteConfirmed[self::$idToClose] = false;
			}
		}
		$isReplaced = $this->isReplacedLogin( $key );
		$isDeleted = $this->sendDelete( $key, isFinal: $isLogout || $isReplaced );
		// The replaced session is still valid, so the logout of the new one has to end it.
		if ( $isReplaced && !$isDeleted ) {
			$this->undeletedKeys[] = $key;
		}
		return $isDeleted;
	}

	/**
	 * Whether a key had the session of a logged-in user, which has got a new ID in this request, as at a second login.
	 * A slow page must not store that session again, because no logout would end it.
	 */
	private function isReplacedLogin( string $key ): bool {
		if ( !isset( $this->storedLogins[$key]['userId'] ) || !in_array( self::idOf( $key ), $_COOKIE, true ) ) {
			return false;
		}
		$currentId = RequestContext::getMain()->getRequest()->getSessionId()?->getId();
		return $currentId !== null && $currentId !== self::idOf( $key );
	}

	private function sendDelete( string $key, bool $isFinal ): bool {
		unset( $this->unwritable[$key], $this->mayBeNew[$key], $this->storedLogins[$key] );
		$this->kask->isFinal = $isFinal;
		try {
			parent::doDelete( $key );
			if ( self::isSession( $key ) ) {
				self::$isDeleteConfirmed[self::idOf( $key )] ??= true;
			}
			return true;
		} catch ( KaskRequestFailed $failure ) {
			if ( self::isSession( $key ) ) {
				self::$isDeleteConfirmed[self::idOf( $key )] = false;
				$this->unwritable[$key] = true;
			}
			return $this->fail( $failure );
		}
	}

	/**
	 * MediaWiki renews a session when half of its lifetime has passed, according to the expiry in the value. A session
	 * with a shorter TTL in Kask would expire first. So it gets its true expiry after half of that TTL, but no earlier:
	 * MediaWiki would renew it in each request.
	 */
	private function withStoredExpiry( mixed $session ): mixed {
		$leftSeconds = $this->kask->receivedTtlSeconds;
		if ( !$leftSeconds || !is_array( $session ) || !isset( $session['metadata']['expires'] ) ) {
			return $session;
		}
		$config = MediaWikiServices::getInstance()->getMainConfig();
		$expires = $session['metadata']['expires'];
		$ageSeconds = time() - $expires + $config->get( MainConfigNames::ObjectCacheSessionExpiry );
		if ( $leftSeconds < $ageSeconds ) {
			$session['metadata']['expires'] = min( $expires, time() + $leftSeconds );
		}
		return $session;
	}

	private function mayChangeToken( string $key, mixed $session ): bool {
		$login = self::isSession( $key ) ? self::loginOf( $session ) : null;
		if ( !$login ) {
			return false;
		}
		// The token of a central session that has expired or cannot be read is unknown.
		if ( !array_key_exists( $key, $this->storedLogins ) ) {
			return isset( self::$earlierCentralIds[self::idOf( $key )] );
		}
		$stored = $this->storedLogins[$key];
		// An extension may switch a local session to another user without a new ID.
		return $stored && $login['userId'] === $stored['userId'] && $login['token'] !== $stored['token'];
	}

	/** Returns the token and the user ID in a session, or null without a token. Central sessions have no user ID. */
	private static function loginOf( mixed $session ): ?array {
		if ( !is_array( $session ) ) {
			return null;
		}
		$token = $session['metadata']['userToken'] ?? $session['token'] ?? null;
		return $token === null ? null : [ 'userId' => $session['metadata']['userId'] ?? null, 'token' => $token ];
	}

	/** @return string[] */
	private static function undeletedKeysOf( mixed $session ): array {
		return is_array( $session ) ? $session['data'][self::UNDELETED_KEYS] ?? [] : [];
	}

	private function fail( KaskRequestFailed $failure ): bool {
		$this->setLastError( $failure->getCode() === 0 ? self::ERR_UNREACHABLE : self::ERR_UNEXPECTED );
		return false;
	}

	private static function isSession( string $key ): bool {
		return preg_match( self::SESSION_KEY, $key ) === 1;
	}

	/** A cookie can contain anything. Kask refuses a key that is too long, has a NUL or is not UTF-8. */
	private static function isMalformedSession( string $key ): bool {
		return self::isSession( $key ) &&
			( strlen( $key ) > self::MAX_KEY_BYTES || !preg_match( '/^[^\0]*$/u', $key ) );
	}

	private static function idOf( string $key ): string {
		return substr( strrchr( $key, ':' ), 1 );
	}
}
