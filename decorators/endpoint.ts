/**
 * Builds an endpoint from the options of a method. `@Method`, `contract` and `proto` share these rules.
 *
 * @module
 */

import { RESERVED_MEMBERS } from "../runtime/base/model/call.ts";
import {
  checkMethodName,
  type EndpointDefinition,
  pascalCase,
  timeoutProblem,
} from "../runtime/base/model/definition.ts";
import { errorsProblem } from "../runtime/base/model/error_options.ts";
import { parseHttpRoute, withHttpOptions } from "../runtime/base/model/http_route.ts";
import { type Interceptor, interceptorsProblem } from "../runtime/base/model/interceptor.ts";
import { schemaProblem } from "../runtime/base/schema/schema.ts";
import type { MethodOptions } from "./options.ts";
import { type At, checkStrings, type Problems } from "./problems.ts";
import { withStreamOptions } from "./internal/stream_options.ts";

/** The options of a method that concern its callers, and that a `.proto` file cannot express. */
export const CALL_OPTIONS = [
  "errors",
  "idempotent",
  "readOnly",
  "endless",
  "serverSentEvents",
  "resumeBy",
  "timeout",
  "http",
  "body",
  "download",
  "httpStatus",
  "crossSite",
  "description",
  "metadata",
] as const satisfies readonly (keyof MethodOptions)[];

const METHOD_KINDS: readonly unknown[] = ["unary", "server", "client", "bidi"];

/**
 * Checks all options of a method, including its name, schemas and kind, and returns the method's endpoint.
 *
 * @param place The handler and the member that declare the method, and where to report mistakes. Its field `way` is the
 *   sentence with which an error tells the user how to rename the method.
 */
export function readMethod(
  options: MethodOptions,
  place: At & { readonly handler: string; readonly member: string; readonly way?: string },
): EndpointDefinition {
  const { handler, member, way: renameHint, at, problems } = place;
  const { name = member, kind, http, metadata } = options;
  const method = pascalCase(String(name));
  problems.try(() => checkMethodName(method, member, renameHint));
  for (const field of ["input", "output"]) problems.add(schemaProblem(options, field), `${at}: `);
  if (kind !== undefined && !METHOD_KINDS.includes(kind)) {
    problems.add(`${at}: kind must be "unary", "server", "client" or "bidi": current value is "${kind}"`);
  }
  if (http !== undefined) problems.try(() => parseHttpRoute(http), `${at}: `);
  if (metadata !== undefined) checkStrings(metadata, { at: `metadata of ${at}`, problems });
  return endpointOf(options, { name: `${handler}.${method}`, member, at, problems });
}

/** Returns the endpoint of a method whose name, schemas and kind are known to be valid. */
export function endpointOf(
  options: MethodOptions,
  { name, member, at, problems }: At & Pick<EndpointDefinition, "name" | "member">,
): EndpointDefinition {
  const { input, output, errors, kind, description, http } = options;
  // An upload has no default timeout, because its duration depends on its size and on the sender's network.
  const { timeout = options.upload && Infinity } = options;
  const takesStream = kind === "client" || kind === "bidi";
  const isGet = http !== undefined && String(http).startsWith("GET ") && !takesStream;
  const { readOnly = isGet } = options;
  const { idempotent = readOnly } = options;
  problems.add(timeoutProblem(timeout) ?? errorsProblem(options), `${at}: `);
  if (isGet && !readOnly) {
    problems.add(`${at}: a method with http "GET …" changes nothing: use POST, or leave out readOnly: false`);
  }
  if (readOnly && !idempotent) {
    problems.add(`${at}: a method that changes nothing is idempotent: leave out idempotent: false`);
  }
  let { metadata } = options;
  problems.try(() => metadata = withHttpOptions(options), `${at}: `);
  problems.try(() => metadata = withStreamOptions(metadata, options), `${at}: `);
  return compact({
    name,
    member,
    kind,
    input,
    output,
    errors,
    idempotent,
    readOnly: readOnly ? true : undefined,
    http,
    timeout,
    description,
    metadata: metadata === undefined ? undefined : Object.freeze({ ...metadata }),
    interceptors: readInterceptors(options, { at, problems }),
  });
}

/** Checks the option `interceptors`, and returns a copy of the list. */
export function readInterceptors(
  options: Pick<MethodOptions, "interceptors">,
  { at, problems }: At,
): readonly Interceptor[] | undefined {
  const problem = interceptorsProblem(options);
  problems.add(problem, `${at}: `);
  if (problem !== undefined || options.interceptors === undefined) return undefined;
  return Object.freeze([...options.interceptors]);
}

/** Reports a problem if a member has a reserved name, which a typed client cannot offer as a method. */
export function checkCallable(member: string, { at, problems }: At): void {
  if (!(RESERVED_MEMBERS as readonly string[]).includes(member)) return;
  problems.add(
    `${at} cannot be called from a client, which keeps that name for JavaScript and its libraries: rename the member`,
  );
}

/**
 * Checks that no two members have the same endpoint name. `renameHint` tells the user how to give a method another
 * name.
 */
export function checkEndpointNames(
  endpoints: readonly EndpointDefinition[],
  problems: Problems,
  renameHint = `@Method({ name: "…" })`,
): void {
  const memberByEndpoint = new Map<string, string>();
  for (const { name, member } of endpoints) {
    const otherMember = memberByEndpoint.get(name);
    if (otherMember === undefined) memberByEndpoint.set(name, member);
    else if (otherMember !== member) {
      problems.add(
        `members "${otherMember}" and "${member}" are both endpoint "${name}": give one another name with ${renameHint}`,
      );
    }
  }
}

/** Removes the undefined fields of an object, so that the object is shorter when it is printed. */
export function compact<T extends object>(value: T): T {
  return Object.fromEntries(Object.entries(value).filter(([, field]) => field !== undefined)) as T;
}
