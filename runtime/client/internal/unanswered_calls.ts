/**
 * Counts the calls that fill a connection while they wait for their responses. As long as these calls get responses,
 * new calls queue behind them, which gives backpressure and keeps calls in order. Other methods move to extra
 * connections only if the counted calls hang or fail.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Connection } from "../../transport/transport.ts";

/**
 * A method counts as filling a connection if its pending calls make up at least this fraction of the connection's open
 * calls.
 */
const FILLING_FRACTION = 1 / 8;
/**
 * Interval at which the counted calls are checked for progress, in ms. They make progress if, within an interval, at
 * least one gets a response and none times out or is refused.
 */
export const PROGRESS_CHECK_INTERVAL = 100;

/** A method that is called. */
interface CalledMethodName {
  readonly service: string;
  readonly endpoint: string;
}

/** The calls that were sent over one connection while it was crowded. */
class UnansweredCalls {
  /** Number of pending calls, by method. */
  readonly counts = new Map<string, number>();
  /** Whether the calls made progress in the interval before the last check. */
  isFlowing = true;
  /** How calls have ended since the last check. One failure outweighs any number of responses. */
  outcome: "none" | "answered" | "failed" = "none";

  constructor(connection: Connection, clock: Clock) {
    const check = (): void => {
      this.isFlowing = this.outcome === "answered";
      this.outcome = "none";
      if (this.counts.size > 0) clock.after(PROGRESS_CHECK_INTERVAL, check, { routine: true });
      else pendingByConnection.delete(connection);
    };
    clock.after(PROGRESS_CHECK_INTERVAL, check);
  }
}

const pendingByConnection = new WeakMap<Connection, UnansweredCalls>();

/**
 * Counts a call that is sent over a crowded connection. Call the returned function when the response has begun or the
 * call has failed.
 */
export function countUnanswered(
  connection: Connection,
  method: CalledMethodName,
  clock: Clock,
): (error?: MuonError) => void {
  const calls = pendingByConnection.get(connection) ?? new UnansweredCalls(connection, clock);
  const { counts } = calls;
  const name = nameOf(method);
  pendingByConnection.set(connection, calls);
  counts.set(name, (counts.get(name) ?? 0) + 1);
  return (error) => {
    const hasFilled = fillsConnection(connection, counts.get(name));
    const remainingCount = counts.get(name)! - 1;
    if (remainingCount > 0) counts.set(name, remainingCount);
    else counts.delete(name);
    // Only calls of a method that fills the connection count as progress or failure. The responses of a healthy method
    // must not hide that other methods hang.
    if (!hasFilled) return;
    if (error?.status === "deadline_exceeded" || error?.notProcessed) calls.outcome = "failed";
    else if (calls.outcome === "none" && error?.status !== "canceled") calls.outcome = "answered";
  };
}

/**
 * Whether a unary call should wait on a connection even if the connection is full. It should if its own method fills
 * the connection, or if another method does and makes progress.
 */
export function shouldWaitOnConnection(connection: Connection, method: CalledMethodName): boolean {
  const calls = pendingByConnection.get(connection);
  if (calls === undefined) return false;
  const { counts, isFlowing } = calls;
  return fillsConnection(connection, counts.get(nameOf(method))) ||
    (isFlowing && counts.values().some((count) => fillsConnection(connection, count)));
}

function fillsConnection(connection: Connection, calls = 0): boolean {
  return calls > 0 && calls >= FILLING_FRACTION * connection.inflight;
}

function nameOf({ service, endpoint }: CalledMethodName): string {
  return `${service} ${endpoint}`;
}
