/**
 * What `first` records in the table `muon_handled`.
 *
 * An id that the program chooses gets one row. `ctx.eventId` gets two, because different events may share it: a row for
 * the unique id, and a row for the plain id, which is all that earlier releases read and write. So a row for the plain id
 * must show whether it stands alone. A new column would need a role that may change the schema, so its time shows that.
 *
 * @module
 */

import { FURTHER_METHODS } from "../../runtime/events/queue_handlers.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { nameIn } from "../../runtime/system/namespace.ts";

/** A second in µs. */
const SECOND = 1_000_000;
/** The fraction of a second, in µs, of rows that were written together with a unique id. */
const WITH_UNIQUE_ID = 999_999;

/** A handler's claim to be the first that handles an id. */
export interface Claim {
  /** Names the handler and its namespace. */
  readonly handler: string;
  /** The id that `first` got. */
  readonly id: string;
  /** The event's unique id, if `id` is `ctx.eventId`. */
  readonly uniqueId: string | undefined;
  /** A time before which the event cannot have been handled, in µs since the epoch. */
  readonly notBefore: number;
  /** The time of the new rows, in µs since the epoch. */
  readonly time: number;
}

/** Returns the claim for a call of `first`. */
export function claimOf(
  id: string,
  call: ServerCall | undefined,
  { namespace, system }: Pick<ResourceContext, "namespace" | "system">,
): Claim {
  const uniqueId = id === call?.eventId ? call.uniqueEventId : undefined;
  const now = Math.floor(system.clock.wall()) * 1_000;
  return {
    handler: nameIn(namespace, handlerOf(call)),
    id,
    uniqueId,
    notBefore: (call?.eventNotBefore ?? 0) * 1_000,
    time: uniqueId === undefined ? now : now - now % SECOND + WITH_UNIQUE_ID,
  };
}

/**
 * Whether an existing row for the plain id belongs to another event, given that the claim's unique id is new.
 *
 * @param time The row's time in µs since the epoch.
 */
export function isOfAnotherEvent(time: number, { notBefore }: Claim): boolean {
  return time % SECOND === WITH_UNIQUE_ID || time < notBefore;
}

/** The rows of one handler, within a transaction. */
export interface HandledRows {
  /** Adds a row for an id. Returns `false` if it exists. */
  insert(id: string): Promise<boolean>;
  /** Returns the time of an id's row, in µs since the epoch. */
  timeOf(id: string): Promise<number>;
}

/** Records a claim. Returns `false` if it is a repeat. */
export async function record(claim: Claim, rows: HandledRows): Promise<boolean> {
  const { id, uniqueId } = claim;
  if (uniqueId === undefined) return await rows.insert(id);
  if (!await rows.insert(uniqueId)) return false;
  return await rows.insert(id) || isOfAnotherEvent(await rows.timeOf(id), claim);
}

/** Returns the column `handler` of the rows that note when the timers of a topic were last moved or canceled. */
export function timersOf(topic: string, namespace: string | undefined): string {
  return nameIn(namespace, `timer ${topic}`);
}

/** Which handler an event is for: each method of a queue handles it once, and so does each method without a queue. */
function handlerOf(call: ServerCall | undefined): string {
  if (call === undefined) return "";
  const { service, subscription } = call;
  if (subscription?.queue === undefined) return `${service}.${subscription?.member ?? ""}`;
  // The first method keeps what it has handled when the queue gets a second.
  return `queue ${subscription.queue}${FURTHER_METHODS.has(subscription) ? ` ${subscription.member}` : ""}`;
}
