/**
 * Keeps a dead letter from being delivered again when nothing would recognize its event as a repeat.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { DeadLetter } from "../broker.ts";

/** How long the `first` of an outbox remembers a handled event, in ms: 30 days. */
export const HANDLED_RETENTION: number = 30 * 86_400_000;

/**
 * How long before its dead letter an attempt may have recorded an event, in ms. It covers the default retries, and the
 * wait of the repeated event in its queue.
 */
const RETRY_ALLOWANCE = 3_600_000;

/**
 * Checks that a dead letter is recent enough to be delivered again without force.
 *
 * @param now The current time, in ms since the epoch.
 * @throws {MuonError} `failed_precondition`, if `first` may have forgotten the event.
 */
export function checkLetterAge({ message, time }: DeadLetter, now: number): void {
  if (now - time < HANDLED_RETENTION - RETRY_ALLOWANCE) return;
  throw new MuonError(
    "failed_precondition",
    `event "${message.id}" became a dead letter ${
      Math.round((now - time) / 86_400_000)
    } days ago, so first no ` +
      "longer knows whether it had an effect. If it may run again, add --force, or pass { force: true } to redrive",
    { id: "muon.broker" },
  );
}
