/**
 * Finds out how many connections a busy pool may have. A few processes then run at full speed, and many still fit.
 *
 * @module
 */

import type { Result, Statement } from "./connection.ts";

/** The parts of the allowed connections below which a pool grows, and above which it shrinks. */
const USED = { low: 0.5, high: 0.7 };

/** The row of {@link ROOM}. */
export interface Room {
  /** The id of the server's process. */
  readonly pid: number;
  /** The largest part that is in use of the limits of the server, the database and the role. */
  readonly used: number;
}

/** Every role may read these columns. A limit of -1 means none, and gives a negative part. */
export const ROOM: Statement = {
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

/** Returns the size for a busy pool with `open` connections. It grows by only one, as other processes see the same room. */
export function sizeWithin(
  room: Result<Room>,
  { open, usual, wanted }: Readonly<Record<"open" | "usual" | "wanted", number>>,
): number {
  const { pid, used } = room[0]!;
  // A pooler guards the server itself, and carries only one statement at a time on each connection.
  if (pid !== room.state.pid) return Math.max(usual, wanted);
  return Math.max(usual, used < USED.low ? open + 1 : used < USED.high ? open : 0);
}
