<?php

declare(strict_types=1);

namespace Kask;

/** Kask works, but a page's changes are not stored: its key is closed, or it has lost its lock to another page. */
final class KaskNotStored extends KaskException
{
}
