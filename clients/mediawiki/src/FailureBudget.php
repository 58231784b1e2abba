<?php

namespace MediaWiki\Extension\Kask;

/**
 * The time that a page may lose to failed requests to one store. MediaWiki ignores most failures, so a page would
 * otherwise wait for the timeout of each of its requests, and occupy a PHP worker meanwhile.
 */
class FailureBudget {
	/** One timeout is within the budget. Two responses with Kask's 504, which takes 2.5 of the 3 s, exceed it. */
	private const TIMEOUTS = 4 / 3;

	private float $lostReadSeconds = 0;
	private float $lostWriteSeconds = 0;

	public function __construct( private readonly float $timeoutSeconds ) {
	}

	public function record( string $method, bool $hasFailed, float $seconds ): void {
		if ( $method === 'GET' ) {
			// Reads can succeed while writes hang, so a read resets only its own time.
			$this->lostReadSeconds = $hasFailed ? $this->lostReadSeconds + $seconds : 0;
		} elseif ( !$hasFailed ) {
			$this->lostReadSeconds = $this->lostWriteSeconds = 0;
		} elseif ( $method !== 'DELETE' ) {
			// Deletes wait for other datacenters, so they can hang while a login would still work.
			$this->lostWriteSeconds += $seconds;
		}
	}

	public function isExceeded(): bool {
		// Scripts and job runners can outlast an outage.
		$isPage = PHP_SAPI !== 'cli' && !defined( 'MEDIAWIKI_JOB_RUNNER' );
		$lostSeconds = $this->lostReadSeconds + $this->lostWriteSeconds;
		return $isPage && $lostSeconds > self::TIMEOUTS * $this->timeoutSeconds;
	}
}
