<?php

declare(strict_types=1);

namespace Kask;

/** Kask works, but a page's changes are not stored: its key is closed, or they cannot be merged with another page's. */
final class KaskNotStored extends KaskException
{
}
