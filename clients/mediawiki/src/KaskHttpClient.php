<?php

namespace MediaWiki\Extension\Kask;

use InvalidArgumentException;
use LogicException;
use MediaWiki\Extension\Kask\Generated\Exchange;
use MediaWiki\Extension\Kask\Generated\Transport;
use Wikimedia\Http\MultiHttpClient;
use Wikimedia\Http\TelemetryHeadersInterface;

/**
 * The HTTP client that RESTBagOStuff uses for Kask. Core's own client logs URLs, which contain session keys, and has no
 * client certificates. This class extends it only because RESTBagOStuff expects that type.
 */
class KaskHttpClient extends MultiHttpClient {
	/** Enough for one lost packet: the system repeats it after 1 s. */
	private const CONNECT_TIMEOUT_SECONDS = 1.2;
	/** Kask answers within 2.5 s. */
	private const TIMEOUT_SECONDS = 3.0;
	private const ACTIONS = [ 'GET' => 'read', 'DELETE' => 'delete' ];

	/** TTL of the next write, because RESTBagOStuff does not pass it on. 0 stands for the default of the service. */
	public int $ttlSeconds = 0;
	/** Whether the next delete closes its key. */
	public bool $isFinal = false;
	/** Whether the last read has returned a value. RESTBagOStuff reports a value that it cannot decode as absent. */
	public bool $hasReceivedValue = false;
	/** Remaining TTL of that value. Null if the service does not send it, 0 if the value never expires. */
	public ?int $receivedTtlSeconds = null;

	private FailureBudget $failureBudget;
	private Transport $transport;
	private array $options;
	private ?TelemetryHeadersInterface $telemetry;
	private bool $hasWarned = false;

	/**
	 * @param array $params
	 *  - connTimeout, reqTimeout: in seconds
	 *  - proxy: URL of an HTTP proxy
	 *  - caBundlePath: trusted authorities; by default those of the system
	 *  - clientCertPath, clientKeyPath: client certificate and its private key
	 *  - persistent: keeps an HTTPS connection for the next page; requires PHP 8.5 without pcntl_fork
	 *  - telemetry: set by MediaWiki, so that Kask logs the id of the wiki's request
	 */
	public function __construct( array $params ) {
		if ( isset( $params['caBundlePath'] ) && !$params['caBundlePath'] ) {
			throw new InvalidArgumentException(
				"The option caBundlePath is empty. To trust the system's authorities, omit it"
			);
		}
		parent::__construct( [] );
		$connectSeconds = self::seconds( $params, 'connTimeout' ) ?? self::CONNECT_TIMEOUT_SECONDS;
		$requestSeconds = self::seconds( $params, 'reqTimeout' ) ?? self::TIMEOUT_SECONDS;
		$writeHeaders = array_change_key_case( $params['httpParams']['writeHeaders'] ?? [] );
		// Throws for '86,400', which write() would take for 86 seconds.
		self::seconds( $writeHeaders, 'kask-ttl' );
		$this->failureBudget = new FailureBudget( $requestSeconds ?: self::TIMEOUT_SECONDS );
		$this->telemetry = $params['telemetry'] ?? null;
		$this->transport = new Transport(
			$params['caBundlePath'] ?? null,
			$params['clientCertPath'] ?? null,
			$params['clientKeyPath'] ?? null
		);
		$this->options = [
			CURLOPT_CONNECTTIMEOUT_MS => (int)( 1000 * $connectSeconds ),
			CURLOPT_TIMEOUT_MS => (int)( 1000 * $requestSeconds ),
		];
		if ( isset( $params['proxy'] ) ) {
			$this->options[CURLOPT_PROXY] = trim( $params['proxy'] );
		}
		$isPersistent = self::flag( $params, 'persistent' );
		$requirement = $isPersistent ? $this->transport->persist( $params['url'] ?? '' ) : null;
		if ( $requirement !== null && isset( $params['logger'] ) ) {
			$params['logger']->warning( "The wiki ignores the option persistent, which requires $requirement" );
		}
	}

	/** Reads an option that may be text, such as 'false' from a variable. Returns null if it is not set. */
	public static function flag( array $params, string $name ): ?bool {
		if ( ( $params[$name] ?? '' ) === '' ) {
			return null;
		}
		return filter_var( $params[$name], FILTER_VALIDATE_BOOL, FILTER_NULL_ON_FAILURE )
			?? throw new InvalidArgumentException( "The option $name must be true or false" );
	}

	/** Returns null if the option is not set. For a missing variable, getenv() returns false. */
	private static function seconds( array $params, string $name ): ?float {
		$value = $params[$name] ?? false;
		if ( $value === false || $value === '' ) {
			return null;
		}
		if ( !is_numeric( $value ) || $value < 0 ) {
			throw new InvalidArgumentException( "The option $name must be a number of seconds, such as 3 or 0.5" );
		}
		return (float)$value;
	}

	/** RESTBagOStuff does not call this method. The inherited one would ignore the certificates, and log keys. */
	public function runMulti( array $requests, mixed ...$unused ): array {
		throw new LogicException( 'The extension Kask does not support runMulti()' );
	}

	/**
	 * Called by RESTBagOStuff.
	 *
	 * @param array $request method, url, headers and, for a write, body
	 * @param mixed ...$unused The other parameters differ between releases of MediaWiki
	 * @return array Status, reason, headers, body and error
	 * @throws KaskRequestFailed
	 */
	public function run( array $request, mixed ...$unused ): array {
		$isWrite = isset( $request['body'] );
		$request['headers'] = array_change_key_case( $request['headers'] );
		if ( $isWrite ) {
			$request['headers']['content-type'] ??= 'application/octet-stream';
		} elseif ( $request['method'] === 'DELETE' && $this->isFinal ) {
			$request['headers']['kask-final'] = 'true';
		}
		$response = $isWrite ? $this->write( $request ) : $this->send( $request );
		$this->hasReceivedValue = $response->status === 200;
		$this->receivedTtlSeconds = $response->seconds( 'kask-ttl' );

		if ( $response->isPendingDelete() ) {
			$this->logger->info( 'The delete of a session is pending in Kask: {detail}', [
				'detail' => $response->detail(),
			] );
		}
		if ( $response->isSuccess( $request['method'] ) ) {
			return [ 200, '', [], $response->body, '' ];
		}
		if ( !$isWrite && $response->isAbsence() ) {
			return [ 404, '', [], '', '' ];
		}
		$this->logger->error( 'Failed to {action} a session in Kask: ({code}) {detail}', [
			'action' => $isWrite ? 'store' : self::ACTIONS[$request['method']],
			'code' => $response->status,
			'detail' => $response->detail(),
		] );
		throw new KaskRequestFailed( $response->detail(), $response->status );
	}

	/** Sends the TTL with a write, and warns if Kask has shortened it. */
	private function write( array $request ): KaskResponse {
		if ( $this->ttlSeconds !== 0 ) {
			// A TTL in writeHeaders is a limit: locks must still expire when MediaWiki says so.
			$limit = (int)( $request['headers']['kask-ttl'] ?? 0 ) ?: PHP_INT_MAX;
			$request['headers']['kask-ttl'] = max( 1, min( $this->ttlSeconds, $limit ) );
		}
		$response = $this->send( $request );
		$wanted = (int)( $request['headers']['kask-ttl'] ?? 0 );
		$granted = $response->seconds( 'kask-ttl' ) ?? $wanted;
		if ( $granted < $wanted && !$this->hasWarned ) {
			$this->hasWarned = true;
			$this->logger->warning(
				'Kask has shortened a lifetime of {wanted} s to {granted} s. Raise its max_ttl, or shorten the lifetime',
				[ 'wanted' => $wanted, 'granted' => $granted ]
			);
		}
		return $response;
	}

	private function send( array $request ): KaskResponse {
		// A delete is always sent, because it may revoke a session or a token.
		if ( $request['method'] !== 'DELETE' && $this->failureBudget->isExceeded() ) {
			return new KaskResponse( 0, [], '', 'Not sent, because this page has waited too long for failed requests' );
		}
		$exchange = $this->attempt( $request );
		if ( !$this->mayRepeat( $request['method'], $exchange ) ) {
			return self::responseOf( $exchange );
		}
		// A new connection may reach another process of Kask.
		$options = [ CURLOPT_FRESH_CONNECT => true ];
		if ( $request['method'] === 'DELETE' ) {
			// The last try may use all its time to connect. After a pause, Kask has a queue of TLS handshakes, and
			// never learns of a logout whose client gives up in that queue.
			$options[CURLOPT_CONNECTTIMEOUT_MS] =
				max( $this->options[CURLOPT_CONNECTTIMEOUT_MS], $this->options[CURLOPT_TIMEOUT_MS] );
		}
		return self::responseOf( $this->attempt( $request, $options ) );
	}

	private function mayRepeat( string $method, Exchange $exchange ): bool {
		// Any delete may revoke a session, for example the one that a change of the password replaces.
		if ( $method === 'DELETE' ) {
			return self::responseOf( $exchange )->isUnavailable();
		}
		if ( $exchange->status !== 0 || $this->failureBudget->isExceeded() ) {
			return false;
		}
		// A write that may have arrived is not repeated here, because the repeat could undo a later write.
		// curl still sends it again if a reused connection closes, as it does for core's class. Our PHP client
		// prevents that, but MediaWiki would go on after the failed write, without the session.
		return !$exchange->wasSent || ( $method === 'GET' && $exchange->curlError !== CURLE_OPERATION_TIMEDOUT );
	}

	private function attempt( array $request, array $options = [] ): Exchange {
		$telemetry = array_change_key_case( $this->telemetry?->getRequestHeaders() ?? [] );
		$headers = array_map( trim( ... ), $request['headers'] + $telemetry );
		if ( isset( $request['body'] ) ) {
			$options[CURLOPT_POSTFIELDS] = $request['body'];
		}
		$options[CURLOPT_CUSTOMREQUEST] = $request['method'];
		$exchange = $this->transport->send( $request['url'], $headers, $options + $this->options );
		$hasFailed = self::responseOf( $exchange )->isUnavailable();
		$this->failureBudget->record( $request['method'], $hasFailed, $exchange->seconds );
		return $exchange;
	}

	private static function responseOf( Exchange $exchange ): KaskResponse {
		return new KaskResponse( $exchange->status, $exchange->headers, $exchange->body, $exchange->error );
	}
}
