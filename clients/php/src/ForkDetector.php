<?php

declare(strict_types=1);

namespace Kask;

/**
 * @internal Detects a fork since the creation of this object, both in the parent and in the child.
 *
 * The child notices that its process id has changed. PHP has no such sign for the parent, so this object opens a
 * pair of connected sockets, which a child inherits. When the parent closes its writing end, the reading end
 * reports the end of the stream only if no child has a copy of the writing end.
 */
final class ForkDetector
{
    private readonly ?int $pid;
    /** @var resource[] The writing and the reading end. Empty if PHP cannot fork, or cannot open sockets. */
    private array $sockets = [];

    public function __construct()
    {
        $this->pid = self::currentPid();
        if (function_exists('pcntl_fork') && function_exists('stream_socket_pair')) {
            $this->sockets = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0) ?: [];
        }
    }

    /** A child that has ended has no copy of the writing end any more, so it writes a byte for the parent. */
    public function __destruct()
    {
        if ($this->isInChild() && is_resource($this->sockets[0] ?? null)) {
            // The bytes of earlier children may have filled the socket, and a blocking write would then hang.
            // The write may fail, because the parent needs only one byte.
            stream_set_blocking($this->sockets[0], false);
            fwrite($this->sockets[0], '.');
        }
    }

    /** Closes the sockets, so the next check needs a new detector. */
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
        // A byte shows a child that has ended, and an open stream one that still runs.
        return fread($reader, 1) !== '' || !feof($reader);
    }

    private function isInChild(): bool
    {
        return self::currentPid() !== $this->pid;
    }

    public static function currentPid(): ?int
    {
        // Some hosting providers disable this function.
        return function_exists('getmypid') ? getmypid() : null;
    }
}
