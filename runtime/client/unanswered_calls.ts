/**
 * Counts the calls that fill a connection while they wait for their responses. Further calls wait behind them as long as
 * they are answered: that is backpressure, and it keeps the order of calls. Only if they hang or fail do other methods
 * move to extra connections.
 *
 * @module
 */

import type { MuonError } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";
import type { Connection } from "../transport/transport.ts";

/** A method has filled a connection if this share of its open calls are unanswered calls of the method. */
const FILLING_SHARE = 1 / 8;
/** Time in ms in which a counted call must be answered, and none may time out or be refused, for the calls to flow. */
export const FLOW_CHECK = 100;

/** A method that is called. */
interface Method {
  readonly service: string;
  readonly endpoint: string;
}

/** The calls that were sent over one connection while it was crowded. */
class UnansweredCalls {
  /** Their number by method. */
  readonly counts = new Map<string, number>();
  /** Whether they were answered until the last check. */
  isFlowing = true;
  /** How calls have ended since that check. */
  outcome: "none" | "answered" | "failed" = "none";

  constructor(connection: Connection, clock: Clock) {
    const check = (): void => {
      this.isFlowing = this.outcome === "answered";
      this.outcome = "none";
      if (this.counts.size > 0) clock.after(FLOW_CHECK, check, { routine: true });
      else unanswered.delete(connection);
    };
    clock.after(FLOW_CHECK, check);
  }
}

const unanswered = new WeakMap<Connection, UnansweredCalls>();

/** Counts a call that is sent over a crowded connection. Call the result when its response has begun, or it has failed. */
export function countUnanswered(
  connection: Connection,
  method: Method,
  clock: Clock,
): (error?: MuonError) => void {
  const calls = unanswered.get(connection) ?? new UnansweredCalls(connection, clock);
  const { counts } = calls;
  const name = nameOf(method);
  unanswered.set(connection, calls);
  counts.set(name, (counts.get(name) ?? 0) + 1);
  return (error) => {
    const hasFilled = fills(connection, counts.get(name));
    const left = counts.get(name)! - 1;
    if (left > 0) counts.set(name, left);
    else counts.delete(name);
    // The answers of a healthy method must not hide that the others hang.
    if (!hasFilled) return;
    if (error?.status === "deadline_exceeded" || error?.notProcessed) calls.outcome = "failed";
    else if (calls.outcome === "none" && error?.status !== "canceled") calls.outcome = "answered";
  };
}

/** Whether a call of a method that does not stream is to wait at a connection, even if the connection is full. */
export function waitsAt(connection: Connection, method: Method): boolean {
  const calls = unanswered.get(connection);
  if (calls === undefined) return false;
  const { counts, isFlowing } = calls;
  return fills(connection, counts.get(nameOf(method))) ||
    (isFlowing && counts.values().some((count) => fills(connection, count)));
}

function fills(connection: Connection, calls = 0): boolean {
  return calls > 0 && calls >= FILLING_SHARE * connection.inflight;
}

function nameOf({ service, endpoint }: Method): string {
  return `${service} ${endpoint}`;
}
