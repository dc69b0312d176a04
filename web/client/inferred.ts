/**
 * The types that appear in the signatures of `browser` and `query`. The compiler refers to them in your declaration
 * files; you need not import them.
 *
 * @module
 */

export type {
  Declared,
  DeclaredBy,
  ErrorsOf,
  MayFailWith,
  SafeResult,
} from "../../runtime/base/model/declared_errors.ts";
export type { Returned, Sendable, SentAs } from "../../runtime/base/schema/input.ts";
export type { Status } from "../../runtime/base/model/status.ts";
export type {
  DeclaredIn,
  FailsWith,
  MutationOptions,
  Paging,
  QueryData,
  QueryKey,
  QueryOptions,
} from "./internal/query_types.ts";
export type { CallError, CallErrorOptions } from "./internal/response.ts";
export type { CallOptions, ClientOptions, Remote, Result, Stream } from "./internal/types.ts";
