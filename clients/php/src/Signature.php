<?php

declare(strict_types=1);

namespace Kask;

/** An enum, so that no missing or empty variable can turn signatures off. */
enum Signature
{
    /** In a list of secrets, stands for sessions without a signature. */
    case None;
}
