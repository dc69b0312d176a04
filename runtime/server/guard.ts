/**
 * What guards and other interceptors can ask of the server, and the checks that a method has a guard.
 *
 * @module
 */

export { checkGuards } from "./internal/guard_rules.ts";
export { guardResourcesOf } from "./internal/guards.ts";
export {
  type Intercepted,
  type InterceptorNeeds,
  interceptorsOf,
  postponesEvents,
  prepareInterceptors,
} from "./internal/interceptor_needs.ts";
export { onRechecks, type Recheck, recheck, repeatCheck } from "./internal/rechecks.ts";
export { type Shortcut, type ShortcutTarget, withShortcuts } from "./internal/shortcuts.ts";
