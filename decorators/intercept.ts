/**
 * `@Intercept` adds interceptors to a method that is declared in a contract.
 *
 * @module
 */

import type { Interceptor } from "../runtime/base/model/interceptor.ts";
import { isStandard, noteMember } from "./bag.ts";
import type { AnyMethod, InstanceSide, PublicMember } from "./types.ts";

/** A decorator for any public method. It works as a standard decorator and as a legacy decorator. */
export interface InterceptDecorator {
  /** The signature of a standard decorator. */
  (value: AnyMethod, context: { readonly kind: "method" } & PublicMember): void;
  /** The signature of a legacy decorator, with `experimentalDecorators`. */
  (target: InstanceSide, key: string, descriptor: { readonly value?: AnyMethod }): void;
}

/**
 * Adds interceptors, such as guards, to a method of a class that implements a contract or a `.proto` service. They run
 * inside the interceptors of `@Service`; the first is the outermost. They are not part of the contract, so callers do
 * not import their code.
 *
 * If a subclass overrides the method, the interceptors still apply. Those of an `@Intercept` in the subclass run after
 * them.
 *
 * @example
 * ```ts
 * @Service(Users)
 * class UserService {
 *   @Intercept(adminsOnly)
 *   remove({ id }: Input<typeof Id>) {}
 * }
 * ```
 */
export function Intercept(...interceptors: readonly [Interceptor, ...Interceptor[]]): InterceptDecorator;
export function Intercept(...interceptors: readonly Interceptor[]): unknown {
  const decoratorName = "@Intercept";
  // Detect `@Intercept` written without parentheses: the second argument is then the context of a standard decorator,
  // or the key of a legacy decorator.
  if (isStandard(interceptors[1]) || typeof interceptors[1] === "string") {
    return noteMember(interceptors, {
      decorator: decoratorName,
      note: "@Intercept lacks its list: write @Intercept(guard)",
    });
  }
  return (...args: unknown[]) =>
    noteMember(args, { decorator: decoratorName, note: { as: "intercept", interceptors } });
}
