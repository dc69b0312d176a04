/**
 * `@Intercept`: the interceptors of a method that a contract lists.
 *
 * @module
 */

import type { Interceptor } from "../runtime/model/interceptor.ts";
import { isStandard, noteMember } from "./bag.ts";
import type { AnyMethod, InstanceSide, PublicMember } from "./types.ts";

/** A decorator for any public method, standard and legacy. */
export interface InterceptDecorator {
  /** As a standard decorator. */
  (value: AnyMethod, context: { readonly kind: "method" } & PublicMember): void;
  /** As a legacy decorator, with `experimentalDecorators`. */
  (target: InstanceSide, key: string, descriptor: { readonly value?: AnyMethod }): void;
}

/**
 * Adds interceptors, such as guards, to a method of a class that implements a contract or a `.proto` service. They run
 * inside those of `@Service`; the first is the outermost. Callers do not see them, and so do not import their code.
 *
 * If a subclass overrides the method without a decorator, the interceptors stay. Its own `@Intercept` replaces them.
 *
 * @example
 * ```ts
 * @Service(Users, { edition: 2027 })
 * class UserService {
 *   @Intercept(adminsOnly)
 *   remove({ id }: Input<typeof Id>) {}
 * }
 * ```
 */
export function Intercept(...interceptors: readonly [Interceptor, ...Interceptor[]]): InterceptDecorator;
export function Intercept(...interceptors: readonly Interceptor[]): unknown {
  const decorator = "@Intercept";
  // Without parentheses, the second argument is the context of a standard decorator, or the key of a legacy one.
  if (isStandard(interceptors[1]) || typeof interceptors[1] === "string") {
    return noteMember(interceptors, {
      decorator,
      note: "@Intercept lacks its list: write @Intercept(guard)",
    });
  }
  return (...args: unknown[]) => noteMember(args, { decorator, note: { as: "intercept", interceptors } });
}
