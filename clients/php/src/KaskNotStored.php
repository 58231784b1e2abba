<?php

declare(strict_types=1);

namespace Kask;

/** Kask works, but a page's changes are not stored: its key is closed, it has lost its lock, or `user` has failed. */
final class KaskNotStored extends KaskException
{
}
