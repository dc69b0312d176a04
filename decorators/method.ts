/**
 * `@Method`: makes a method callable.
 *
 * @module
 */

import type { ErrorDeclarations } from "../runtime/base/model/declared_errors.ts";
import type { Kind } from "../runtime/base/model/endpoint.ts";
import { given, type MethodNote, noteMember, optionsProblem, unknownOptionProblems } from "./bag.ts";
import type { MethodOptions } from "./options.ts";
import type { RouteFit } from "./internal/route_types.ts";
import type { MaybeSchema, MethodDecoratorOf } from "./types.ts";

const OPTIONS: Readonly<Record<keyof MethodOptions, true>> = {
  input: true,
  output: true,
  errors: true,
  name: true,
  idempotent: true,
  readOnly: true,
  http: true,
  body: true,
  upload: true,
  download: true,
  httpStatus: true,
  crossSite: true,
  kind: true,
  endless: true,
  serverSentEvents: true,
  resumeBy: true,
  timeout: true,
  description: true,
  metadata: true,
  interceptors: true,
};

/**
 * Makes a method an endpoint, `<Handler>.<Method>`. The compiler checks that the schemas match the signature. The rest
 * is checked when the service starts.
 *
 * A subclass inherits the endpoint. If it overrides the method without a decorator, its method serves the inherited
 * endpoint. If it overrides the method with a decorator, that one replaces the inherited one. The inherited
 * `interceptors` stay, and run first. Only `interceptors: []` drops them.
 *
 * @throws {TypeError} If it is used on a class.
 *
 * @example
 * ```ts
 * @Method({ input: z.object({ to: z.number() }), output: z.object({ n: z.number() }) })
 * async *count({ to }: { to: number }) {
 *   for (let n = 1; n <= to; n++) yield { n };
 * }
 * ```
 */
export function Method<
  I extends MaybeSchema = undefined,
  O extends MaybeSchema = undefined,
  const K extends Kind | undefined = undefined,
  const H extends string | undefined = undefined,
  const E extends ErrorDeclarations | undefined = undefined,
>(
  options?: MethodOptions<I, O, K, E> & { readonly http?: H & RouteFit<H, I> },
): MethodDecoratorOf<I, O, K, E>;
export function Method(options: MethodOptions = {}, ...rest: unknown[]): unknown {
  const decorator = "@Method";
  if (rest.length > 0) {
    return noteMember([options, ...rest], {
      decorator,
      note: "@Method lacks its parentheses: write @Method()",
    });
  }
  const problem = optionsProblem(options, '@Method({ name: "Hello" })');
  if (problem !== undefined) return (...args: unknown[]) => noteMember(args, { decorator, note: problem });
  const { name, idempotent, readOnly, http, body, download, kind, timeout, description, metadata } = options;
  const note: MethodNote = {
    as: "method",
    unknownOptions: unknownOptionProblems(options, OPTIONS),
    name,
    idempotent,
    readOnly,
    http,
    body,
    upload: options.upload,
    download,
    httpStatus: options.httpStatus,
    crossSite: options.crossSite,
    kind,
    endless: options.endless,
    serverSentEvents: options.serverSentEvents,
    resumeBy: options.resumeBy,
    timeout,
    description,
    metadata,
    ...given(options, ["input", "output", "errors", "interceptors"]),
  };
  return (...args: unknown[]) => noteMember(args, { decorator, note });
}
