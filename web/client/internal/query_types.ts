/**
 * The types of `createQueries`. They are structurally compatible with the options of TanStack Query 5.
 *
 * @module
 */

import type { MayFailWith } from "../../../runtime/base/model/declared_errors.ts";
import type { CallError } from "./response.ts";
import type { CallOptions } from "./types.ts";

/** The key of a query or a mutation. */
export type QueryKey = readonly unknown[];

/** The options and keys for the methods of a client. Methods that return a stream have none. */
export type Queries<C> = {
  readonly [K in keyof C]: C[K] extends (...parameters: infer A) => infer R
    ? R extends AsyncIterable<unknown> ? never : MethodQueries<A[0], Awaited<R>, QueryError<DeclaredIn<R>>>
    : never;
};

/** One of the declared errors `E`, or any other error of a call. The field `type` tells them apart. */
export type QueryError<E = never> = E | CallError & { readonly type?: undefined };

/** The union of the errors that the result of a call declares. */
export type DeclaredIn<R> = "~errors" extends keyof R ? R extends MayFailWith<infer E> ? E : never : never;

/** The data of a query, which is `null` where the output is `undefined`. */
export type QueryData<Output> = Output extends void ? null : Output;

/** The parameter list of a function whose input is optional if its type includes `undefined`. */
export type WithInput<Input, Rest extends unknown[] = []> = undefined extends Input ? [input?: Input, ...Rest]
  : [input: Input, ...Rest];

/** Options that exist only so that TanStack Query can infer the error type. They never have a value. */
export interface FailsWith<Failure> {
  /** Carries the error type for the compiler. It never has a value. */
  readonly throwOnError?: (error: Failure) => boolean;
  /** Also carries the error type, in case a program overrides `throwOnError`. It never has a value. */
  readonly retryDelay?: (failures: number, error: Failure) => number;
}

/** The options of a query. */
export interface QueryOptions<Output, Failure, Page = unknown> extends FailsWith<Failure> {
  /** The key under which the query's data is cached. */
  readonly queryKey: QueryKey;
  /** Calls the method. The signal cancels the call, also on the server. */
  readonly queryFn: (context: Page & { readonly signal: AbortSignal }) => Promise<QueryData<Output>>;
}

/** How an infinite query finds its pages. */
export interface Paging<Output, Param> {
  /** The offset or cursor of the first page. */
  readonly initialPageParam: Param;
  /** Returns the offset or cursor of the next page; `undefined` or `null` after the last page. */
  readonly getNextPageParam: (
    last: QueryData<Output>,
    all: QueryData<Output>[],
    lastParam: Param,
  ) => Param | undefined | null;
}

/** The options of a mutation. */
export interface MutationOptions<Input, Output, Failure> extends FailsWith<Failure> {
  /** The key of the method. */
  readonly mutationKey: QueryKey;
  /** Calls the method. */
  readonly mutationFn: (input: Input) => Promise<Output>;
}

/** The options and keys for one method. */
export interface MethodQueries<Input, Output, Failure> {
  /** Returns a key for filters. It matches all queries of the method, or those whose input has these fields. */
  key(input?: Partial<Input>): QueryKey;
  /** Returns the exact key of a query, for `getQueryData` and `setQueryData`. */
  queryKey(...parameters: WithInput<Input>): QueryKey;
  /** Returns options for `useQuery`. The input may be TanStack's `skipToken`. */
  queryOptions(
    ...parameters: WithInput<Input | symbol, [options?: Pick<CallOptions, "timeout">]>
  ): QueryOptions<Output, Failure>;
  /** Returns options for `useInfiniteQuery`. `input` returns the input for a page. */
  infiniteQueryOptions<Param>(
    options: Paging<Output, Param> & Pick<CallOptions, "timeout"> & {
      readonly input: (param: Param) => Input;
    },
  ): Paging<Output, Param> & QueryOptions<Output, Failure, { readonly pageParam: Param }>;
  /** Returns options for `useMutation`. `optionsFor` returns the options of each attempt; all attempts have one idempotency key. */
  mutationOptions(optionsFor?: (input: Input) => CallOptions): MutationOptions<Input, Output, Failure>;
}
