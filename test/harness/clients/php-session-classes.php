<?php

// The kinds of objects that applications keep in sessions.

// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

declare(strict_types=1);

namespace Kask\Test;

use Serializable;

enum Suit
{
    case Hearts;
    case Spades;
}

final class Cart
{
    public static int $wakeups = 0;

    protected ?string $coupon = null;
    /** @var list<string> */
    private array $items = [];

    public function add(string $item): void
    {
        $this->items[] = $item;
    }

    public function redeem(string $coupon): void
    {
        $this->coupon = $coupon;
    }

    public function __wakeup(): void
    {
        self::$wakeups++;
    }
}

final class Legacy implements Serializable
{
    public function __construct(public mixed $data)
    {
    }

    public function serialize(): string
    {
        return serialize($this->data);
    }

    public function unserialize(string $data): void
    {
        $this->data = unserialize($data);
    }
}
