import { Reflector } from '@nestjs/core';
import type { Permission } from '../../config/sections/authorization-settings.js';

/** The permission that a client needs for a route. */
export const Requires = Reflector.createDecorator<Permission>();

/** Opens a route to clients without an identity. AccessGuard refuses a route that has neither `@Public` nor `@Requires`. */
export const Public = Reflector.createDecorator<void, true>({ transform: () => true });
