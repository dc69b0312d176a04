/**
 * Options and keys for TanStack Query, from a typed client. It imports neither TanStack Query nor a framework.
 *
 * @module
 */

import { RESERVED_MEMBERS } from "../../runtime/base/model/call.ts";
import { generatedKeyOf } from "../../runtime/base/model/idempotency.ts";
import { type Entropy, uuid } from "../../runtime/base/system/entropy.ts";
import type { MethodQueries, Queries, QueryKey } from "./internal/query_types.ts";
import { tag } from "./tagged_json.ts";
import type { CallOptions, Stream } from "./internal/types.ts";

export type { MethodQueries, Queries, QueryError } from "./internal/query_types.ts";
/**
 * Pass these functions as TanStack Query's options of the same names. They preserve dates, bigints and bytes when a
 * cache is sent as JSON.
 */
export { tag as serializeData, untag as deserializeData } from "./tagged_json.ts";

type Method = (input: unknown, options?: CallOptions) => PromiseLike<unknown>;

/**
 * Returns options and keys for each method of a client.
 *
 * @param key The prefix of all query keys: the name of the service, or a list such as `["articles", user]`.
 * @throws {TypeError} If the key or the client is missing.
 *
 * @example
 * ```ts
 * const articles = createQueries("articles", createClient<Articles>("articles", { url: "/" }));
 * const { data, error } = useQuery(articles.get.queryOptions({ slug }));
 * ```
 */
export function createQueries<C extends object>(key: string | QueryKey, client: C): Queries<C> {
  const prefix = typeof key === "string" ? [key] : key;
  if (!Array.isArray(prefix) || Object(client) !== client) {
    throw new TypeError(`createQueries needs a key and a client, as createQueries("shop", client)`);
  }
  const methods = client as Readonly<Record<string, Method>>;
  return new Proxy({}, {
    get: (proxyTarget, member) =>
      typeof member !== "string" || (RESERVED_MEMBERS as readonly string[]).includes(member)
        ? Reflect.get(proxyTarget, member)
        : queriesOf(
          [...prefix, member],
          async (input, options) => requireSingleValue(await methods[member]!(input, options), member),
        ),
  }) as Queries<C>;
}

function queriesOf(
  path: QueryKey,
  call: (input: unknown, options?: CallOptions) => Promise<unknown>,
): MethodQueries<unknown, unknown, unknown> {
  // Tag the input, because TanStack Query hashes a key as JSON, which has no bigints and writes a date like a string.
  const keyOf = (input: unknown, type?: "query" | "infinite"): QueryKey => [
    ...path,
    { ...type && { type }, ...input !== undefined && { input: tag(input) } },
  ];
  // Return `null` instead of `undefined`, which TanStack Query treats as an error.
  const runQuery = async (input: unknown, options: CallOptions) => await call(input, options) ?? null;
  return {
    key: (input) => input === undefined ? path : keyOf(input),
    queryKey: (input) => keyOf(input, "query"),
    queryOptions(input, { timeout } = {}) {
      // The symbol is `skipToken`. A skipped query gets its own key, or it would show the data of the call without
      // input.
      if (typeof input === "symbol") {
        return { queryKey: [...path, { type: "skipped" }], queryFn: input as never };
      }
      return {
        queryKey: keyOf(input, "query"),
        queryFn: ({ signal }) => runQuery(input, { signal, timeout }),
      };
    },
    infiniteQueryOptions: ({ input, timeout, ...paging }) => ({
      ...paging,
      queryKey: keyOf(input(paging.initialPageParam), "infinite"),
      queryFn: ({ signal, pageParam }) => runQuery(input(pageParam), { signal, timeout }),
    }),
    mutationOptions: (optionsFor) => ({
      mutationKey: path,
      mutationFn: (input, mutation?: unknown) =>
        call(input, withFirstIdempotencyKey(optionsFor?.(input), mutation, [JSON.stringify(path), input])),
    }),
  };
}

type MemberAndInput = readonly [member: unknown, input: unknown];

/**
 * The idempotency keys of the first attempts, for each mutation. The map is global because a retry calls the
 * `mutationFn` of the latest render, which may be another function.
 */
const firstIdempotencyKeys = new WeakMap<object, (readonly [...MemberAndInput, key: string])[]>();

/** A page that is not served over HTTPS has no `crypto.randomUUID`. */
const ENTROPY: Entropy = {
  fill: (bytes) => crypto.getRandomValues(bytes as Uint8Array<ArrayBuffer>) as typeof bytes,
};

/**
 * @param mutation The context that TanStack Query passes to all attempts of one mutation. A program may pass it on to
 *   several calls, and each call keeps its own key.
 */
function withFirstIdempotencyKey(
  options: CallOptions | undefined,
  mutation: unknown,
  [member, input]: MemberAndInput,
): CallOptions | undefined {
  // Without the context, a retry cannot be recognized, and a new key for each attempt would only pretend to be safe.
  if (typeof mutation !== "object" || mutation === null) return options;
  const earlierCalls = firstIdempotencyKeys.get(mutation) ?? [];
  let idempotencyKey = earlierCalls.find((entry) => entry[0] === member && entry[1] === input)?.[2];
  if (idempotencyKey === undefined) {
    idempotencyKey = options?.idempotencyKey ?? generatedKeyOf(uuid(ENTROPY));
    firstIdempotencyKeys.set(mutation, [...earlierCalls, [member, input, idempotencyKey]]);
  }
  return { ...options, idempotencyKey };
}

/**
 * Returns an output, but throws if it is a stream. A stream in the query cache would stay open, and could be read only
 * once.
 */
function requireSingleValue(output: unknown, member: string): unknown {
  if (!(Symbol.asyncIterator in Object(output))) return output;
  (output as Stream<unknown>).cancel?.();
  throw new TypeError(`${member} returns a stream: read it with the client itself`);
}

// This empty export makes the compiler load the types that users' declaration files need for inferred types.
export type {} from "./inferred.ts";
