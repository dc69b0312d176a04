/**
 * Finds out how many connections a busy pool may have. The goal is that a few processes run at full speed, while many
 * processes still fit into the server's connection limit.
 *
 * @module
 */

import type { QueryResult, Statement } from "./connection.ts";

/**
 * The fractions of the server's connection limit in use below which a pool grows (`low`), and above which it shrinks
 * (`high`).
 */
const USAGE_THRESHOLDS = { low: 0.5, high: 0.7 };

/** The row of {@link CONNECTION_USAGE_STATEMENT}. */
export interface ConnectionUsage {
  /** The id of the server's backend process. */
  readonly pid: number;
  /**
   * The fraction of the allowed connections that is in use: the highest of those for the server, the database and the
   * role.
   */
  readonly used: number;
}

/**
 * The statement that measures how many of the allowed connections are in use. Every role may read these columns. A
 * limit of -1 means no limit, and gives a negative fraction.
 */
export const CONNECTION_USAGE_STATEMENT: Statement = {
  sql: `SELECT pg_backend_pid() AS pid, greatest(
    count(datid) / current_setting('max_connections')::float8,
    count(*) FILTER (WHERE datname = current_database())
      / (SELECT nullif(datconnlimit, 0)::float8 FROM pg_database WHERE datname = current_database()),
    count(*) FILTER (WHERE usename = session_user)
      / (SELECT nullif(rolconnlimit, 0)::float8 FROM pg_roles WHERE rolname = session_user)) AS used
  FROM pg_stat_activity`,
  parameters: [],
  prepare: false,
};

/**
 * Returns the size for a busy pool with `open` connections. The pool grows by only one connection at a time, because
 * other processes see the same free capacity.
 */
export function poolSizeForUsage(
  usage: QueryResult<ConnectionUsage>,
  { open, usual, wanted }: Readonly<Record<"open" | "usual" | "wanted", number>>,
): number {
  const { pid, used } = usage[0]!;
  // Behind a pooler, allow all wanted connections. The pooler protects the server itself, and runs only one statement
  // at a time on each connection.
  if (pid !== usage.state.pid) return Math.max(usual, wanted);
  return Math.max(usual, used < USAGE_THRESHOLDS.low ? open + 1 : used < USAGE_THRESHOLDS.high ? open : 0);
}
