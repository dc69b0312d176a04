/**
 * The `c.executionCtx` of a site.
 *
 * @module
 */

import type { ExecutionContext } from "hono";

/**
 * Returns the context that Hono gets. It has all members of the platform's context, if there is one. It is not that
 * object itself, because programs pass `waitUntil` on without its object, which workerd's own function refuses.
 */
export function executionContextOf(
  waitUntil: ExecutionContext["waitUntil"],
  ofPlatform: Partial<ExecutionContext> | undefined,
): ExecutionContext {
  if (ofPlatform === undefined) return { waitUntil, passThroughOnException(): void {}, props: {} };
  const own: ExecutionContext = {
    waitUntil,
    passThroughOnException: () => ofPlatform.passThroughOnException?.(),
    props: ofPlatform.props ?? {},
  };
  return new Proxy(own, {
    get(_, name): unknown {
      if (name in own) return Reflect.get(own, name);
      const member: unknown = Reflect.get(ofPlatform, name);
      return typeof member === "function" ? member.bind(ofPlatform) : member;
    },
    has: (_, name) => name in own || name in ofPlatform,
  });
}
