/**
 * The `c.executionCtx` of a site.
 *
 * @module
 */

import type { ExecutionContext } from "hono";

/**
 * Returns the execution context that Hono gets. It has all members of the platform's context, if there is one. It is a
 * wrapper because programs call `waitUntil` detached from its object, which workerd's own function refuses.
 */
export function executionContextOf(
  waitUntil: ExecutionContext["waitUntil"],
  platformContext: Partial<ExecutionContext> | undefined,
): ExecutionContext {
  if (platformContext === undefined) return { waitUntil, passThroughOnException(): void {}, props: {} };
  const overrides: ExecutionContext = {
    waitUntil,
    passThroughOnException: () => platformContext.passThroughOnException?.(),
    props: platformContext.props ?? {},
  };
  return new Proxy(overrides, {
    get(_, name): unknown {
      if (name in overrides) return Reflect.get(overrides, name);
      const member: unknown = Reflect.get(platformContext, name);
      return typeof member === "function" ? member.bind(platformContext) : member;
    },
    has: (_, name) => name in overrides || name in platformContext,
  });
}
