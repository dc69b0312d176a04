/**
 * Sets and cancels the timers of `publish`. A topic and an id name one timer, which the broker or an outbox holds.
 *
 * One rule keeps the two in step: whatever an outbox holds under a timer's name overrides the broker's timer. So the
 * outbox's entries go only after the broker's timer has gone, and every change is a single commit in one of the two. A
 * call that fails therefore leaves the old timer or the new one.
 *
 * @module
 */

import type { Broker, Receipt, ScheduledMessage } from "../../broker/broker.ts";
import { OCCURRENCE_HEADER } from "../../broker/rules.ts";
import { MuonError } from "../../base/model/errors.ts";

type TimerName = Readonly<Record<"topic" | "id", string>>;

/**
 * What an outbox holds under the name of a timer: the timer, or only the order to delete the broker's timer. Each method
 * is one commit, and returns `false` if the entry has changed since it was found.
 */
export interface TimerEntry {
  /** Deletes the entry. */
  readonly delete: () => Promise<boolean>;
  /** Replaces the timer with one of `publish`. @default {the entry is no timer} */
  readonly replace?: (timer: ScheduledMessage) => Promise<boolean>;
}

/** Options of {@link FindTimer}. */
export interface FindTimerOptions {
  /** Whether the same search has just found nothing. An outbox may then take a shortcut. */
  readonly isRepeated: boolean;
}

/** Finds the entries of a timer in an outbox. Resolves to `undefined` if the outbox cannot hold timers. */
export type FindTimer = (
  topic: string,
  id: string,
  options?: FindTimerOptions,
) => Promise<readonly TimerEntry[] | undefined>;

/** The places that may hold a timer. */
export interface TimerPlaces {
  /** The broker of the timer's topic. */
  readonly broker: Broker;
  /** The outboxes of the process; `undefined` if it cannot have any. */
  readonly outboxes: { readonly findTimer: FindTimer } | undefined;
}

/**
 * Deletes a timer, and returns whether there was one. Returns `undefined` if no place can hold timers.
 *
 * @throws {MuonError} If a place cannot be reached. It may hold the timer, whatever the others have reported.
 */
export async function cancelTimer(
  { topic, id }: TimerName,
  { broker, outboxes }: TimerPlaces,
): Promise<boolean | undefined> {
  for (let wasFound = false;;) {
    const entries = await outboxes?.findTimer(topic, id);
    const wasInBroker = await cancelInBroker(broker, { topic, id });
    if (entries === undefined) return wasInBroker;
    const deletedEntries = await deleteEntries(entries);
    wasFound ||= wasInBroker === true || deletedEntries.some(isTimer);
    if (deletedEntries.length === entries.length) return wasFound;
  }
}

/** Sets a timer where the timer of its name is, and otherwise in the broker. */
export async function setTimer(
  timer: ScheduledMessage,
  { broker, outboxes, signal, delay }: TimerPlaces & {
    readonly signal: AbortSignal | undefined;
    readonly delay: number | undefined;
  },
): Promise<Receipt> {
  const { topic, at, message, message: { id } } = timer;
  const findEntries = async (): Promise<readonly TimerEntry[]> => await outboxes?.findTimer(topic, id) ?? [];
  for (let entries = await findEntries(); entries.length > 0; entries = await findEntries()) {
    await withdrawInBroker(broker, { topic, id }, async () => (await findEntries()).length > 0);
    signal?.throwIfAborted();
    const [oldTimer, ...otherTimers] = entries.filter(isTimer);
    // Delete the withdrawals before the broker gets the new timer, or they would take it.
    if (oldTimer === undefined) await deleteEntries(entries);
    else if (otherTimers.length > 0) await deleteEntries(otherTimers);
    else if (await oldTimer.replace!(timer)) return { id, accepted: 1 };
  }
  const receipt = await broker.publish(topic, message, { signal, at, delay });
  // Give way to a write that has set the timer meanwhile, because its withdrawal may have come before this publication.
  if ((await outboxes?.findTimer(topic, id, { isRepeated: true }))?.some(isTimer)) {
    await cancelInBroker(broker, { topic, id, occurrence: message.header[OCCURRENCE_HEADER] });
  }
  return receipt;
}

/**
 * Deletes the broker's timer that an outbox's entry overrides, and never a later one.
 *
 * @param isOverridden Reads whether the outbox still has the entry.
 */
export async function withdrawInBroker(
  broker: Broker,
  { topic, id }: TimerName,
  isOverridden: () => Promise<boolean>,
): Promise<void> {
  // Read the broker before the outbox. If the entry is still there, no later `publish` has set the timer found.
  const timers = await broker.findScheduled?.({ topic, id, limit: 1 });
  if (timers?.length === 0 || !await isOverridden()) return;
  await cancelInBroker(broker, { topic, id, occurrence: timers?.[0]?.message.header[OCCURRENCE_HEADER] });
}

/** Like `cancel` of a broker, but returns `undefined` if the broker has no timers. On the edge, only its error tells that. */
async function cancelInBroker(
  broker: Broker,
  { topic, id, occurrence }: TimerName & {
    readonly occurrence?: string | undefined;
  },
): Promise<boolean | undefined> {
  try {
    return await broker.cancel?.(topic, id, occurrence);
  } catch (error) {
    if (MuonError.from(error).status !== "unimplemented") throw error;
    return undefined;
  }
}

function isTimer({ replace }: TimerEntry): boolean {
  return replace !== undefined;
}

/** Returns the entries that were deleted. The others have changed since they were found. */
async function deleteEntries(entries: readonly TimerEntry[]): Promise<readonly TimerEntry[]> {
  const results = await Promise.all(entries.map((entry) => entry.delete()));
  return entries.filter((_, index) => results[index]);
}
