<?php

namespace MediaWiki\Extension\Kask;

/** A response of Kask, or the reason why there is none. */
class KaskResponse {
	/** Distinguishes an absent session from a wrong URL, which is a 404 as well. */
	private const ABSENT = 'The value you requested was not found';

	/**
	 * @param int $status 0 without a response
	 * @param array<string,string> $headers with names in lower case
	 * @param string $body
	 * @param string $error of curl
	 */
	public function __construct(
		public readonly int $status,
		private readonly array $headers,
		public readonly string $body,
		private readonly string $error
	) {
	}

	public function isSuccess( string $method ): bool {
		return $this->status === 200 || ( $method !== 'GET' && intdiv( $this->status, 100 ) === 2 );
	}

	public function isUnavailable(): bool {
		return $this->status === 0 || $this->status >= 500;
	}

	/** Whether Kask, and not a proxy, says that the session does not exist. */
	public function isAbsence(): bool {
		return $this->status === 404 && $this->member( 'detail' ) === self::ABSENT;
	}

	/** Whether the delete has not reached every datacenter yet. Kask repeats it until it has. */
	public function isPendingDelete(): bool {
		return str_ends_with( $this->member( 'type' ), '/delete_pending' );
	}

	/** Returns null if the header is missing. */
	public function seconds( string $header ): ?int {
		$seconds = $this->headers[$header] ?? '';
		return ctype_digit( $seconds ) ? (int)$seconds : null;
	}

	/** Returns the reason for a failure. It contains no session key. */
	public function detail(): string {
		return $this->error ?: $this->member( 'detail' ) ?: 'The response is not from Kask';
	}

	/** Returns a member of the problem document (RFC 9457). */
	private function member( string $name ): string {
		$member = json_decode( $this->body, true )[$name] ?? null;
		return is_string( $member ) ? $member : '';
	}
}
