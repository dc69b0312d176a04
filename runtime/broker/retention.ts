/**
 * How long brokers that store events keep them.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";

/** The default of brokers that store events on a disk, in ms: 7 days. */
export const DISK_RETENTION: number = 7 * 86_400_000;

/** The stored retention of a topic for which none was set: the broker's default applies. */
export const DEFAULT_RETENTION = 0;

/** The flag of these brokers. Each has its own default. */
export const RETENTION_FLAG = {
  type: "period",
  help: "How long the events of this service's topics can be read again, as 7d",
} as const;

/**
 * Checks a retention.
 *
 * @throws {RangeError} If it is not a number of ms above 0.
 */
export function checkRetention(retention: number): number {
  if (retention > 0) return retention;
  throw new RangeError(`retention must be a number of ms above 0: current value is ${retention}`);
}

/**
 * Returns a function that tells whether a broker which starts now has run for an hour, and so may delete unused named queues.
 * After a long pause of the whole system, every queue looks unused until its subscriber has started.
 */
export function queueGrace(clock: Clock): () => boolean {
  const end = clock.now() + 3_600_000;
  return () => clock.now() >= end;
}

/** How a process uses a topic. */
export type Role = "publisher" | "subscriber";

/**
 * Returns the retention to store with a topic that a process begins to use. A publisher's setting replaces the stored one,
 * a subscriber's can only lengthen it, and a process without a setting changes nothing.
 *
 * @param stored What is stored, in ms, or {@link DEFAULT_RETENTION}.
 * @param options `own`: the setting of the process. `usual`: the broker's default. `log`: warns if events are kept for
 * less time than before.
 */
export function nextRetention(
  stored: number | undefined,
  { topic, role, own, usual, log }: {
    readonly topic: string;
    readonly role: Role;
    readonly own: number | undefined;
    readonly usual: number;
    readonly log: Logger;
  },
): number {
  if (own === undefined || (role === "subscriber" && own < (stored || usual))) {
    return stored ?? DEFAULT_RETENTION;
  }
  if (stored && own < stored) {
    log.warn("--broker_retention shortens the retention of a topic: older events are deleted", {
      topic,
      from: inWords(stored),
      to: inWords(own),
    });
  }
  return own;
}

/**
 * Creates the error for those who read events that were deleted.
 *
 * @param topic The topic.
 * @param where What they asked for: `after position 7`, `since 2026-01-31T00:00:00Z`.
 * @param options `retention` in ms. `oldest`: position of the oldest event that is left; `undefined`: there is none.
 */
export function deletedError(
  topic: string,
  where: string,
  { retention, oldest }: { readonly retention: number; readonly oldest: string | undefined },
): MuonError {
  return new MuonError(
    "out_of_range",
    `Events of "${topic}" ${where} were deleted: they are kept for ${
      inWords(retention)
    } (--broker_retention). ` +
      (oldest === undefined ? "There are none now" : `The oldest is at position ${oldest}`) +
      `; begin with { from: "first" }`,
    { id: "muon.broker" },
  );
}

function inWords(ms: number): string {
  if (ms >= 2 * 86_400_000) return `${Math.round(ms / 86_400_000)} days`;
  return ms >= 2 * 3_600_000 ? `${Math.round(ms / 3_600_000)} hours` : `${Math.round(ms / 1_000)} s`;
}
