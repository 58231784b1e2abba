import { Reflector } from '@nestjs/core';
import type { Permission } from '../../config/sections/authorization-settings.js';

/**
 * Declares the permission that a client needs for a route, or a list of which it needs all. It takes
 * precedence over `@Public`. `@ServedOn` declares the port.
 */
export const Requires = Reflector.createDecorator<Permission | Permission[]>();

/**
 * Opens a route to clients without an identity. With authentication, AccessGuard refuses a route that has
 * neither `@Public` nor `@Requires`.
 */
export const Public = Reflector.createDecorator<void, true>({ transform: () => true });
