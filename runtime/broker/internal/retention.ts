/**
 * Retention: how long a broker that stores events keeps them.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";

/** The default retention of brokers that store events on a disk, in ms: 7 days. */
export const DISK_RETENTION: number = 7 * 86_400_000;

/** The value that is stored for a topic whose retention was never set. It means that the broker's default applies. */
export const UNSET_RETENTION = 0;

/** The definition of the `--broker_retention` flag. Each broker has its own default. */
export const RETENTION_FLAG = {
  type: "retention",
  help: "How long the events of this service's topics can be read again, as 7d",
} as const;

/**
 * Validates a retention, in ms, and returns it.
 *
 * @throws {RangeError} If the retention is not a number above 0.
 */
export function checkRetention(retention: number): number {
  if (retention > 0) return retention;
  throw new RangeError(`retention must be a number of ms above 0: current value is ${retention}`);
}

/**
 * Returns the name of a row in a broker's table of topics, which records that a queue of the topic was deleted. No topic
 * can have this name, because it contains a space.
 */
export function deletedQueueRowOf(topic: string): string {
  return `${topic} had a queue`;
}

/** How a process uses a topic. */
export type TopicRole = "publisher" | "subscriber";

/**
 * Returns the retention to store for a topic that a process begins to use. A publisher's setting replaces the stored
 * retention, a subscriber's setting can only lengthen it, and a process without a setting changes nothing.
 *
 * @param stored The currently stored retention, in ms, or {@link UNSET_RETENTION}.
 * @param options `own`: the retention that this process has configured. `usual`: the broker's default. `log`: gets a
 *   warning if the retention is shortened.
 */
export function nextRetention(
  stored: number | undefined,
  { topic, role, own: configuredRetention, usual: brokerDefault, log }: {
    readonly topic: string;
    readonly role: TopicRole;
    readonly own: number | undefined;
    readonly usual: number;
    readonly log: Logger;
  },
): number {
  if (
    configuredRetention === undefined ||
    (role === "subscriber" && configuredRetention < (stored || brokerDefault))
  ) {
    return stored ?? UNSET_RETENTION;
  }
  if (stored && configuredRetention < stored) {
    log.warn("--broker_retention shortens the retention of a topic: older events are deleted", {
      topic,
      from: formatDuration(stored),
      to: formatDuration(configuredRetention),
    });
  }
  return configuredRetention;
}

/**
 * Creates the error for a reader that requests events that were deleted.
 *
 * @param topic The topic.
 * @param requestedStart The requested start, in words: `after position 7`, `since 2026-01-31T00:00:00Z`.
 * @param options `retention`: in ms. `oldest`: position of the oldest remaining event, or `undefined` if no event
 *   remains.
 */
export function eventsDeletedError(
  topic: string,
  requestedStart: string,
  { retention, oldest }: { readonly retention: number; readonly oldest: string | undefined },
): MuonError {
  return new MuonError(
    "out_of_range",
    `Events of "${topic}" ${requestedStart} were deleted: they are kept for ${
      formatDuration(retention)
    } (--broker_retention). ` +
      (oldest === undefined ? "There are none now" : `The oldest is at position ${oldest}`) +
      `; begin with { from: "first" }`,
    { id: "muon.broker" },
  );
}

function formatDuration(ms: number): string {
  if (ms >= 2 * 86_400_000) return `${Math.round(ms / 86_400_000)} days`;
  return ms >= 2 * 3_600_000 ? `${Math.round(ms / 3_600_000)} hours` : `${Math.round(ms / 1_000)} s`;
}

/**
 * How long a broker remembers a `deduplicationId`, in ms. It outlasts the 15 minutes for which TCP may still deliver the
 * request of a relay that has been replaced.
 */
export const DEDUPLICATION_WINDOW = 1_200_000;
