<?php

declare(strict_types=1);

namespace Kask;

/**
 * @internal Logs an error if a page has called register(), but its session went to another handler. PHP neither
 * reports that a handler is replaced nor tells which one it uses. So this class watches whether any
 * KaskSessionHandler is used, which leaves a page free to wrap the handler or to register its own.
 */
final class HandlerWatch
{
    private static bool $isWatching = false;
    private static bool $wasOpened = false;
    private static bool $isOpen = false;

    public static function start(): void
    {
        if (!self::$isWatching) {
            self::$isWatching = true;
            register_shutdown_function(self::check(...));
        }
    }

    public static function recordOpen(): void
    {
        self::$wasOpened = self::$isOpen = true;
    }

    public static function recordClose(): void
    {
        self::$isOpen = false;
    }

    private static function check(): void
    {
        $module = (string) ini_get('session.save_handler');
        $isElsewhere = session_status() === PHP_SESSION_ACTIVE
            ? !self::$isOpen
            : isset($_SESSION) && session_id() !== '' && (!self::$wasOpened || $module !== 'user');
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
