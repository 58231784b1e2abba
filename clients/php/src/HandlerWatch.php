<?php

declare(strict_types=1);

namespace Kask;

use WeakReference;

/**
 * @internal Logs an error if a page has called register(), but its session went to another handler. PHP neither
 * reports that a handler is replaced nor tells which one it uses. So this class watches whether any
 * KaskSessionHandler is used, which leaves a page free to wrap the handler or to register its own.
 */
final class HandlerWatch
{
    /** @var ?WeakReference<KaskSessionHandler> PHP keeps this handler alive until another one replaces it */
    private static ?WeakReference $registered = null;
    private static bool $wasOpened = false;
    private static bool $wasOpenedAfterReplacement = false;
    /** @var array<int, true> the open handlers, by spl_object_id() */
    private static array $open = [];

    public static function start(KaskSessionHandler $handler): void
    {
        if (self::$registered === null) {
            register_shutdown_function(self::check(...));
        }
        self::$registered = WeakReference::create($handler);
    }

    public static function recordOpen(KaskSessionHandler $handler): void
    {
        self::$wasOpened = self::$open[spl_object_id($handler)] = true;
        self::$wasOpenedAfterReplacement = self::isReplaced();
    }

    public static function recordClose(KaskSessionHandler $handler): void
    {
        unset(self::$open[spl_object_id($handler)]);
    }

    /** A replacement shows only if the page has no reference to the handler, as after the prepended file. */
    private static function isReplaced(): bool
    {
        return self::$registered?->get() === null;
    }

    private static function check(): void
    {
        $module = (string) ini_get('session.save_handler');
        $wasUsed = self::isReplaced() ? self::$wasOpenedAfterReplacement : self::$wasOpened;
        $isElsewhere = session_status() === PHP_SESSION_ACTIVE
            ? self::$open === []
            : isset($_SESSION) && session_id() !== '' && (!$wasUsed || $module !== 'user');
        if (!$isElsewhere) {
            return;
        }
        $cause = $module === 'user'
            ? 'session_set_save_handler() has installed another handler'
            : "session.save_handler has been changed to $module";
        // An application may turn a warning from trigger_error() into an exception, or hide it.
        error_log(
            "The session of this page is not in Kask: after KaskSessionHandler::register(), $cause. Pass the "
            . 'KaskSessionHandler to the code that does this. In Symfony, set framework.session.handler_id',
        );
    }
}
