<?php

declare(strict_types=1);

namespace Kask;

/**
 * @internal Tells a parent and its children that they share what the parent had opened when it created this object.
 *
 * A child has another process id. The parent notices a child through a pair of sockets, which the child inherits.
 */
final class ForkDetector
{
    private readonly ?int $pid;
    /** @var resource[] The writing and the reading end. Empty if PHP cannot fork. */
    private array $sockets = [];

    public function __construct()
    {
        $this->pid = self::currentPid();
        if (function_exists('pcntl_fork')) {
            $this->sockets = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0) ?: [];
        }
    }

    /** A child leaves a byte, so that the parent notices it even after its end. */
    public function __destruct()
    {
        if ($this->isInChild() && is_resource($this->sockets[0] ?? null)) {
            fwrite($this->sockets[0], '.');
        }
    }

    /** Call it only once: it closes the sockets. */
    public function hasForked(): bool
    {
        if ($this->isInChild()) {
            return true;
        }
        if ($this->sockets === []) {
            return false;
        }
        [$writer, $reader] = $this->sockets;
        $this->sockets = [];
        fclose($writer);
        stream_set_blocking($reader, false);
        // The stream ends only if no other process has the writing end.
        return fread($reader, 1) !== '' || !feof($reader);
    }

    private function isInChild(): bool
    {
        return self::currentPid() !== $this->pid;
    }

    private static function currentPid(): ?int
    {
        // Some hosting providers disable this function.
        return function_exists('getmypid') ? getmypid() : null;
    }
}
