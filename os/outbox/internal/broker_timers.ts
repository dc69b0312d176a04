/**
 * Keeps a topic and an id to one timer, although a broker and an outbox can both hold timers.
 *
 * `publish` deletes the timer in the outboxes before it sets one in the broker. A write cannot reach the broker in its
 * commit, so it stores a *withdrawal*: an entry that makes the relay delete the broker's timer. In a key-value store, that
 * entry is the new timer itself, which the relay reads once. A relay never reads a waiting timer of an SQL outbox, so there
 * the withdrawal is a row of its own. `publish` deletes a waiting withdrawal, too, so none applies to a later timer.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import { isSystemTopic } from "../../../runtime/broker/no_broker.ts";
import { brokerOf } from "../../../runtime/broker/routes.ts";
import { OCCURRENCE_HEADER, uniqueIdOf } from "../../../runtime/broker/rules.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { EventName } from "../outbox_entries.ts";
import type { WaitingEvent } from "../waiting_event.ts";

/** The header of a withdrawal. Like all headers that begin with `Micro-Outbox`, it is not published. */
const WITHDRAWS_HEADER = "Micro-Outbox-Withdraws";

/** The topic of a withdrawal that is a row of its own. Its body names the timer. */
const WITHDRAWAL_TOPIC = "muon.timer.withdrawn";

/** Whether `publish` can set timers of a topic in the broker. */
export function mayHoldTimer(broker: Broker | undefined, topic: string): boolean {
  return broker !== undefined && !isSystemTopic(topic) && brokerOf(broker, topic).can?.schedule === true;
}

/** Returns a timer for a key-value store that also withdraws the broker's timer with its topic and id. */
export function withWithdrawal(timer: WaitingEvent): WaitingEvent {
  return { ...timer, header: { ...timer.header, [WITHDRAWS_HEADER]: "1" } };
}

/** Returns a timer that withdraws nothing. */
export function withoutWithdrawal(timer: WaitingEvent): WaitingEvent {
  const { [WITHDRAWS_HEADER]: _, ...header } = timer.header;
  return { ...timer, header };
}

/** Returns the topic and the id of the rows that withdraw a timer. */
export function withdrawalNameOf({ topic, id }: EventName): EventName {
  return { topic: WITHDRAWAL_TOPIC, id: uniqueIdOf(topic, { id, header: {} })! };
}

/** Returns the event for an SQL outbox that withdraws a timer of the broker. */
export function withdrawalOf(
  { topic, id }: EventName,
  written: Pick<WaitingEvent, "broker" | "time">,
): WaitingEvent {
  return {
    ...withdrawalNameOf({ topic, id }),
    ...written,
    key: undefined,
    header: { "Content-Type": "application/json" },
    body: utf8(JSON.stringify({ topic, id })),
  };
}

/** Whether an event that a relay has read withdraws a timer of the broker. A timer that is due has done so before. */
export function isWithdrawal({ topic, header, at }: WaitingEvent): boolean {
  return topic === WITHDRAWAL_TOPIC || at !== undefined && header[WITHDRAWS_HEADER] !== undefined;
}

/**
 * Deletes the timer in the broker that a withdrawal names, unless it was set after the withdrawal.
 *
 * @param isStored Reads whether the outbox still has the withdrawal.
 */
export async function withdrawTimer(
  withdrawal: WaitingEvent,
  { broker: routedBroker, isStored }: { readonly broker: Broker; readonly isStored: () => Promise<boolean> },
): Promise<void> {
  const { topic, id }: EventName = withdrawal.topic === WITHDRAWAL_TOPIC
    ? JSON.parse(text(withdrawal.body))
    : withdrawal;
  const broker = brokerOf(routedBroker, topic);
  // Read the broker before the outbox. If the withdrawal is still there, no later `publish` has set the timer found.
  const timers = await broker.findScheduled?.({ topic, id, limit: 1 });
  if (timers?.length === 0 || !await isStored()) return;
  try {
    await broker.cancel?.(topic, id, timers?.[0]?.message.header[OCCURRENCE_HEADER]);
  } catch (error) {
    // On the edge, a broker tells only at its first use that it has no timers.
    if (MuonError.from(error).status !== "unimplemented") throw error;
  }
}
