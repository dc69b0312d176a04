/**
 * Options and keys for TanStack Query, from a typed client. It imports neither TanStack Query nor a framework.
 *
 * @module
 */

import { RESERVED_MEMBERS } from "../../runtime/model/call.ts";
import type { MethodQueries, Queries, QueryKey } from "./query_types.ts";
import { tag } from "./tagged_json.ts";
import type { CallOptions, Stream } from "./types.ts";

export type { MethodQueries, Queries, QueryError } from "./query_types.ts";
/** TanStack Query's options of these names keep dates, bigints and bytes when a cache travels as JSON. */
export { tag as serializeData, untag as deserializeData } from "./tagged_json.ts";

type Method = (input: unknown, options?: CallOptions) => PromiseLike<unknown>;

/**
 * Returns options and keys for each method of a client.
 *
 * @param key What all keys begin with: the name of the service, or a list such as `["articles", user]`.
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
    get: (plain, member) =>
      typeof member !== "string" || (RESERVED_MEMBERS as readonly string[]).includes(member)
        ? Reflect.get(plain, member)
        : queriesOf(
          [...prefix, member],
          async (input, options) => single(await methods[member]!(input, options), member),
        ),
  }) as Queries<C>;
}

function queriesOf(
  path: QueryKey,
  call: (input: unknown, options?: CallOptions) => Promise<unknown>,
): MethodQueries<unknown, unknown, unknown> {
  // TanStack Query hashes a key as JSON, which has no bigints, and writes a date like a string.
  const keyOf = (input: unknown, type?: "query" | "infinite"): QueryKey => [
    ...path,
    { ...type && { type }, ...input !== undefined && { input: tag(input) } },
  ];
  // TanStack Query takes `undefined` for a mistake.
  const read = async (input: unknown, options: CallOptions) => await call(input, options) ?? null;
  return {
    key: (input) => input === undefined ? path : keyOf(input),
    queryKey: (input) => keyOf(input, "query"),
    queryOptions(input, { timeout } = {}) {
      // The symbol is `skipToken`. Its key must not be that of a call without input, whose data it would show.
      if (typeof input === "symbol") {
        return { queryKey: [...path, { type: "skipped" }], queryFn: input as never };
      }
      return { queryKey: keyOf(input, "query"), queryFn: ({ signal }) => read(input, { signal, timeout }) };
    },
    infiniteQueryOptions: ({ input, timeout, ...paging }) => ({
      ...paging,
      queryKey: keyOf(input(paging.initialPageParam), "infinite"),
      queryFn: ({ signal, pageParam }) => read(input(pageParam), { signal, timeout }),
    }),
    mutationOptions: (optionsFor) => ({
      mutationKey: path,
      mutationFn: (input, mutation?: unknown) =>
        call(input, withFirstKey(optionsFor?.(input), mutation, [JSON.stringify(path), input])),
    }),
  };
}

type Called = readonly [member: unknown, input: unknown];

/** The idempotency keys of each mutation. The map is shared, because a retry calls the `mutationFn` of the latest render. */
const firstKeys = new WeakMap<object, (readonly [...Called, key: string | undefined])[]>();

/**
 * @param mutation The context that TanStack Query passes to all attempts of one mutation. A program may pass it on to several
 * calls, which keep their own keys.
 */
function withFirstKey(
  options: CallOptions | undefined,
  mutation: unknown,
  [member, input]: Called,
): CallOptions | undefined {
  const known = firstKeys.get(mutation as object) ?? [];
  const idempotencyKey = known.find((one) => one[0] === member && one[1] === input && one[2])?.[2];
  if (idempotencyKey) return { ...options, idempotencyKey };
  firstKeys.set(Object(mutation), [...known, [member, input, options?.idempotencyKey]]);
  return options;
}

/** A stream in the cache would stay open, and could be read only once. */
function single(output: unknown, member: string): unknown {
  if (!(Symbol.asyncIterator in Object(output))) return output;
  (output as Stream<unknown>).cancel?.();
  throw new TypeError(`${member} returns a stream: read it with the client itself`);
}

// Loads the names that declaration files need for inferred types.
export type {} from "./inferred.ts";
