<?php

declare(strict_types=1);

namespace Kask;

/** Kask works, but a page's changes are not stored, because its key is closed. */
final class KaskNotStored extends KaskException
{
}
