<?php

namespace MediaWiki\Extension\Kask;

use InvalidArgumentException;
use Wikimedia\ObjectCache\RESTBagOStuff;

/**
 * Stores sessions in Kask. Core's class serializes and signs the values. This class adds their expiry, does not restore
 * deleted sessions, and answers 503 if a session cannot be read.
 */
class KaskBagOStuff extends RESTBagOStuff {
	/** The keys of core's sessions and of CentralAuth's. Other values, also the locks of sessions, may be created again. */
	private const SESSION_KEY = '/:MWSession:[^:]+$|^global:session:[^:]+:[^:]+$/';

	/** Static, because the hooks cannot reach a store that is inside another one, such as MultiWriteBagOStuff. */
	private static int $failedDeletes = 0;

	private KaskHttpClient $kask;
	private string|bool $outagePage;
	/** @var array<string,true> Sessions that this request has found and not deleted. A later read does not remove them. */
	private array $found = [];
	/** @var array<string,true> Sessions whose delete has failed. It may still take effect, so they are not written. */
	private array $ending = [];

	/**
	 * @param array $params Those of RESTBagOStuff and KaskHttpClient, and
	 *  - outagePage: a text replaces the one of SessionsUnavailable; with `false`, a session that cannot be read counts
	 *    as absent, as in core
	 *  - allowUnsigned: with `true`, `hmac_key` is optional
	 */
	public function __construct( array $params ) {
		// Without a key, core accepts every value. A missing variable must not have this effect.
		$key = $params['hmac_key'] ?? '';
		if ( !is_string( $key ) || ( $key === '' && ( $params['allowUnsigned'] ?? false ) !== true ) ) {
			throw new InvalidArgumentException( 'The hmac_key that signs sessions is missing or empty' );
		}
		$this->kask = new KaskHttpClient( $params );
		$this->outagePage = $params['outagePage'] ?? true;
		// The Go service before Kask accepts no other method.
		$httpParams = [
			'writeMethod' => 'POST',
			'writeHeaders' => [ 'content-type' => 'application/octet-stream' ],
		];
		// Reports of duplicate reads contain session keys.
		$forced = [ 'client' => $this->kask, 'httpParams' => $httpParams, 'reportDupes' => false ];
		parent::__construct( $forced + $params + [ 'serialization_type' => 'JSON' ] );
	}

	/** Returns how many deletes Kask has not confirmed in this request. */
	public static function countFailedDeletes(): int {
		return self::$failedDeletes;
	}

	/** @inheritDoc */
	protected function doGet( $key, $flags = 0, &$casToken = null ): mixed {
		try {
			$value = parent::doGet( $key, $flags, $casToken );
		} catch ( KaskRequestFailed $failure ) {
			// After the headers the cookies cannot change any more, and an error would end up in the middle of the page.
			if ( $this->outagePage !== false && MW_ENTRY_POINT !== 'cli' && !headers_sent() ) {
				throw new SessionsUnavailable( $this->outagePage );
			}
			return $this->fail( $failure );
		}
		if ( $value !== false && self::isSession( $key ) ) {
			$this->found[$key] = true;
		}
		return $value;
	}

	/** @inheritDoc */
	protected function doSet( $key, $value, $exptime = 0, $flags = 0 ): bool {
		if ( isset( $this->ending[$key] ) ) {
			return false;
		}
		$this->kask->prepareWrite( $this->getExpirationAsTTL( $exptime ), isset( $this->found[$key] ) );
		try {
			return parent::doSet( $key, $value, $exptime, $flags );
		} catch ( KaskRequestFailed $failure ) {
			return $this->fail( $failure );
		}
	}

	/** @inheritDoc */
	protected function doDelete( $key, $flags = 0 ): bool {
		unset( $this->found[$key], $this->ending[$key] );
		try {
			return parent::doDelete( $key, $flags );
		} catch ( KaskRequestFailed $failure ) {
			self::$failedDeletes++;
			if ( self::isSession( $key ) ) {
				$this->ending[$key] = true;
			}
			return $this->fail( $failure );
		}
	}

	private function fail( KaskRequestFailed $failure ): bool {
		$this->setLastError( $failure->getCode() === 0 ? self::ERR_UNREACHABLE : self::ERR_UNEXPECTED );
		return false;
	}

	private static function isSession( string $key ): bool {
		return preg_match( self::SESSION_KEY, $key ) === 1;
	}
}
