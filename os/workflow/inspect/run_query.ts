/**
 * The types with which a service lists and counts its runs.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import type { RunState, RunStatus } from "../flow.ts";

/** Which runs `list` and `count` find. A run must match all options. */
export interface RunQuery {
  /** Only runs whose `status` has this state, or one of these states. @default {all states} */
  readonly state?: RunState | readonly RunState[] | undefined;
  /** Only runs whose ids begin with this text. @default {all ids} */
  readonly prefix?: string | undefined;
  /**
   * The account that has started the runs. No scope is checked, so do not take it from a request.
   *
   * @default {with `perAccount`, the account of the context; otherwise any}
   */
  readonly account?: string | undefined;
  /** With `perAccount`: whether the runs of all accounts are found. @default {false} */
  readonly allAccounts?: boolean | undefined;
  /**
   * The size of a page of `list`, up to 500, or the number at which `count` stops.
   *
   * @default {50 runs on a page, and a count without a limit}
   */
  readonly limit?: number | undefined;
}

/** A page of runs. */
export interface RunList {
  /**
   * The runs, the latest start first. They lack `reason`, which may quote any error of a step, and `view`. Only with
   * `allAccounts`, they name their `account`.
   */
  readonly runs: readonly (Omit<RunStatus, "reason" | "view"> & { readonly account?: string })[];
  /** The option `after` for the next page. It is safe in a URL. @default {this page is the last} */
  readonly next?: string;
}

/** Finds the runs of a workflow that this process serves. The workflow's interceptors do not run. */
export interface RunFinder {
  /**
   * Returns a page of runs, the latest start first. Each page is full, except the last. So if few runs match, the
   * search passes all others, and its time grows with their number. It ends when the context's `signal` is aborted.
   *
   * @param query `after` is the `next` of the previous page.
   * @throws {MuonError} `failed_precondition`, if this process does not serve the workflow. `unauthenticated`, if the
   *   workflow has `perAccount`, and neither the context nor the query has an account. `invalid_argument`, if the value
   *   of an option is invalid.
   */
  list(query?: RunQuery & { readonly after?: string | undefined }): Promise<RunList>;
  /**
   * Returns the exact number of runs, or `limit` if at least that many match. It reads each run that it counts.
   *
   * @throws {MuonError} The errors of {@link RunFinder.list}.
   */
  count(query?: RunQuery): Promise<number>;
}

/** A handler's context, or a service, which has only `use`. */
export type FindingCaller = Pick<Context, "use"> & Partial<Pick<Context, "metadata" | "values" | "signal">>;
