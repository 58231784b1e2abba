<?php

namespace MediaWiki\Extension\Kask;

use CurlHandle;
use InvalidArgumentException;
use LogicException;
use Psr\Log\LoggerInterface;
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
	/**
	 * A request can fail if the server closes the idle connection just when the request is sent. HAProxy is often
	 * set to close one after 10 s. curl may round the idle time down, so the limit is up to 8 s.
	 */
	private const MAX_IDLE_SECONDS = 7;
	/** Only a new connection uses changed certificate files or a changed address in the DNS. */
	private const PERSISTENT_LIFETIME_SECONDS = 60;
	/** PHP allocates memory in chunks of 2 MiB, and a growing response can need several. */
	private const RESERVED_BYTES = 8 * 1024 * 1024;
	/** The errors of curl if the server closes the connection during or after the TLS handshake. */
	private const CLOSED = [ CURLE_SSL_CONNECT_ERROR, CURLE_SEND_ERROR, CURLE_RECV_ERROR, CURLE_GOT_NOTHING ];
	/** The errors of curl if it cannot load a TLS file. For an unreadable key, curl 8.18 reports a bad argument. */
	private const BAD_FILE = [ CURLE_SSL_CACERT_BADFILE, CURLE_SSL_CERTPROBLEM, CURLE_BAD_FUNCTION_ARGUMENT ];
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
	private ?CurlHandle $curl = null;
	/** Detects a fork since the last request */
	private ?ForkDetector $forkDetector = null;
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
		$this->failureBudget = new FailureBudget( (float)( $params['reqTimeout'] ?? 0 ) ?: self::TIMEOUT_SECONDS );
		$this->telemetry = $params['telemetry'] ?? null;
		$tls = array_map( self::absolutePath( ... ), array_filter( [
			CURLOPT_CAINFO => $params['caBundlePath'] ?? null,
			// curl also trusts the system's CA directory, which PHP cannot unset. A file acts as an empty directory.
			CURLOPT_CAPATH => $params['caBundlePath'] ?? null,
			CURLOPT_SSLCERT => $params['clientCertPath'] ?? null,
			CURLOPT_SSLKEY => $params['clientKeyPath'] ?? null,
		] ) );
		$this->options = $tls + [
			// With http:// curl would ignore the certificates and send sessions unencrypted.
			CURLOPT_PROTOCOLS => $tls ? CURLPROTO_HTTPS : CURLPROTO_HTTP | CURLPROTO_HTTPS,
			// Ignores a proxy in the environment: it would see session keys.
			CURLOPT_PROXY => $params['proxy'] ?? '',
			CURLOPT_CONNECTTIMEOUT_MS => (int)( 1000 * ( $params['connTimeout'] ?? self::CONNECT_TIMEOUT_SECONDS ) ),
			CURLOPT_TIMEOUT_MS => (int)( 1000 * ( $params['reqTimeout'] ?? self::TIMEOUT_SECONDS ) ),
			// A resumed TLS session keeps the old client certificate after a renewal.
			CURLOPT_SSL_SESSIONID_CACHE => !isset( $tls[CURLOPT_SSLCERT] ),
			CURLOPT_NOSIGNAL => true,
			CURLOPT_RETURNTRANSFER => true,
		];
		// PHP has this option since 8.2.
		if ( defined( 'CURLOPT_MAXAGE_CONN' ) ) {
			$this->options[CURLOPT_MAXAGE_CONN] = self::MAX_IDLE_SECONDS;
		}
		// Without TLS, the pages after a fork could read each other's responses.
		$isTls = stripos( $params['url'] ?? '', 'https:' ) === 0;
		// A maintenance script has no next page.
		if ( !empty( $params['persistent'] ) && $isTls && PHP_SAPI !== 'cli' ) {
			$this->options += self::persistentOptions( $params['logger'] ?? null );
		}
	}

	/**
	 * Resolves a relative path, because PHP-FPM leaves the script's directory before shutdown functions save the
	 * session. Keeps symbolic links, because a renewal of the certificate may change their target.
	 */
	private static function absolutePath( string $path ): string {
		// An absolute path begins with a slash, a backslash, a drive letter, or a scheme such as pkcs11:.
		return preg_match( '~^([/\\\\]|\w+:)~', $path ) ? $path : getcwd() . "/$path";
	}

	/** Returns the options of curl that keep the connection for the next page of this PHP worker. */
	private static function persistentOptions( ?LoggerInterface $logger ): array {
		if ( !function_exists( 'curl_share_init_persistent' ) || !defined( 'CURLOPT_MAXLIFETIME_CONN' ) ) {
			$logger?->warning(
				'The wiki ignores the option persistent, which requires PHP 8.5 and curl 7.80, or later releases'
			);
			return [];
		}
		// A new client in a child process cannot find out which process has opened the connection.
		if ( function_exists( 'pcntl_fork' ) ) {
			$logger?->warning(
				'The wiki ignores the option persistent, which requires pcntl_fork in disable_functions'
			);
			return [];
		}
		return [
			CURLOPT_SHARE => curl_share_init_persistent( [ CURL_LOCK_DATA_CONNECT ] ),
			CURLOPT_MAXLIFETIME_CONN => self::PERSISTENT_LIFETIME_SECONDS,
		];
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
		$response = $this->attempt( $request );
		if ( !$this->mayRepeat( $request['method'], $response ) ) {
			return $response;
		}
		// A new connection may reach another process of Kask.
		$options = [ CURLOPT_FRESH_CONNECT => true ];
		if ( $request['method'] === 'DELETE' ) {
			// The last try may use all its time to connect. After a pause, Kask has a queue of TLS handshakes, and
			// never learns of a logout whose client gives up in that queue.
			$options[CURLOPT_CONNECTTIMEOUT_MS] =
				max( $this->options[CURLOPT_CONNECTTIMEOUT_MS], $this->options[CURLOPT_TIMEOUT_MS] );
		}
		return $this->attempt( $request, $options );
	}

	private function mayRepeat( string $method, KaskResponse $response ): bool {
		// Any delete may revoke a session, for example the one that a change of the password replaces.
		if ( $method === 'DELETE' ) {
			return $response->isUnavailable();
		}
		if ( $response->status !== 0 || $this->failureBudget->isExceeded() ) {
			return false;
		}
		// A write that may have arrived is not repeated here, because the repeat could undo a later write.
		// curl still sends it again if a reused connection closes, as it does for core's class. Our PHP client
		// prevents that, but MediaWiki would go on after the failed write, without the session.
		$wasSent = curl_getinfo( $this->curl, CURLINFO_PRETRANSFER_TIME_T ) > 0;
		return !$wasSent || ( $method === 'GET' && curl_errno( $this->curl ) !== CURLE_OPERATION_TIMEDOUT );
	}

	private function attempt( array $request, array $options = [] ): KaskResponse {
		$response = $this->exchange( $request, $options );
		$seconds = curl_getinfo( $this->curl, CURLINFO_TOTAL_TIME );
		$this->failureBudget->record( $request['method'], $response->isUnavailable(), $seconds );
		return $response;
	}

	private function exchange( array $request, array $options = [] ): KaskResponse {
		$headers = [ 'Expect:' ];
		$telemetry = array_change_key_case( $this->telemetry?->getRequestHeaders() ?? [] );
		foreach ( $request['headers'] + $telemetry as $name => $content ) {
			$headers[] = "$name: " . trim( $content );
		}
		$this->dropConnectionAfterFork();
		$this->limitResponseToFreeMemory();
		$this->curl ??= curl_init();
		// Resets the options and keeps the connection.
		curl_reset( $this->curl );
		// PHP refuses a certificate outside open_basedir, but checks neither the key nor the CA file. Set it
		// separately, because curl_setopt_array would only warn, and skip all later options, such as the URL.
		$cert = $this->options[CURLOPT_SSLCERT] ?? null;
		// phpcs:ignore Generic.PHP.NoSilencedErrors.Discouraged
		if ( $cert !== null && !@curl_setopt( $this->curl, CURLOPT_SSLCERT, $cert ) ) {
			return new KaskResponse( 0, [], '', "The client certificate $cert is outside open_basedir" );
		}
		curl_setopt_array( $this->curl, $options + $this->options + [
			CURLOPT_URL => $request['url'],
			CURLOPT_HTTPHEADER => $headers,
			// A header callback could end with a fatal error, such as max_execution_time. curl 7.88 then gives the
			// next page a persistent connection with an unfinished response.
			CURLOPT_HEADER => true,
		] );
		if ( isset( $request['body'] ) ) {
			curl_setopt( $this->curl, CURLOPT_POSTFIELDS, $request['body'] );
		}
		curl_setopt( $this->curl, CURLOPT_CUSTOMREQUEST, $request['method'] );
		$message = curl_exec( $this->curl );
		if ( $message === false ) {
			$error = curl_strerror( curl_errno( $this->curl ) ) . $this->certificateHint( $request['url'] );
			return new KaskResponse( 0, [], '', $error );
		}
		$headerBytes = curl_getinfo( $this->curl, CURLINFO_HEADER_SIZE );
		$received = [];
		foreach ( explode( "\n", substr( $message, 0, $headerBytes ) ) as $line ) {
			[ $name, $content ] = explode( ':', $line, 2 ) + [ 1 => '' ];
			$received[strtolower( $name )] = trim( $content );
		}
		$body = substr( $message, $headerBytes );
		return new KaskResponse( curl_getinfo( $this->curl, CURLINFO_RESPONSE_CODE ), $received, $body, '' );
	}

	/**
	 * Processes that share a connection would get each other's sessions. The parent drops the connection too,
	 * because curl shuts it down when a child ends.
	 */
	private function dropConnectionAfterFork(): void {
		if ( $this->forkDetector?->hasForked() ) {
			$this->curl = null;
		}
		$this->forkDetector = new ForkDetector();
	}

	/**
	 * Prevents that memory_limit ends the page in the middle of a response on a persistent connection. curl 8.14 would
	 * give the rest to the next page, and later pages could get each other's sessions. A page with little free memory
	 * opens its own connection.
	 */
	private function limitResponseToFreeMemory(): void {
		unset( $this->options[CURLOPT_MAXFILESIZE] );
		$limitBytes = isset( $this->options[CURLOPT_SHARE] ) ? ini_parse_quantity( ini_get( 'memory_limit' ) ) : -1;
		if ( $limitBytes < 0 ) {
			return;
		}
		$freeBytes = $limitBytes - memory_get_usage( true );
		if ( $freeBytes >= 2 * self::RESERVED_BYTES ) {
			// PHP may copy the response when it grows.
			$this->options[CURLOPT_MAXFILESIZE] = intdiv( $freeBytes - self::RESERVED_BYTES, 2 );
		} else {
			unset( $this->options[CURLOPT_SHARE] );
			$this->curl = null;
		}
	}

	/** Returns a sentence to append to the error of curl, or ''. Kask sends no reason when it refuses a certificate. */
	private function certificateHint( string $url ): string {
		// These messages of curl name the file. They are safe to show, because they have no URL with a session key.
		if ( in_array( curl_errno( $this->curl ), self::BAD_FILE, true ) ) {
			return ': ' . curl_error( $this->curl );
		}
		$isNewTls = stripos( $url, 'https:' ) === 0 && curl_getinfo( $this->curl, CURLINFO_NUM_CONNECTS ) > 0;
		if ( !$isNewTls || !in_array( curl_errno( $this->curl ), self::CLOSED, true ) ) {
			return '';
		}
		$path = $this->options[CURLOPT_SSLCERT] ?? null;
		if ( $path === null ) {
			return '. Kask may require a client certificate';
		}
		$expiry = openssl_x509_parse( "file://$path" )['validTo_time_t'] ?? PHP_INT_MAX;
		return $expiry <= time()
			? ". The client certificate $path expired at " . gmdate( 'Y-m-d\TH:i:s\Z', $expiry )
			: ". Kask may have refused the client certificate $path";
	}
}
