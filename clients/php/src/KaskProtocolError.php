<?php

declare(strict_types=1);

namespace Kask;

/** The response is not from Kask. Check the URL and the proxies. */
final class KaskProtocolError extends KaskException
{
}
