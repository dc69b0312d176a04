/**
 * Lets a write replace or cancel a timer that `publish` has set in the broker.
 *
 * A write cannot reach the broker in its commit, so it stores a *withdrawal*: an entry that makes the relay delete the
 * broker's timer. In a key-value store, that entry is the new timer itself, which the relay reads once. A relay never reads
 * a waiting timer of an SQL outbox, so there the withdrawal is a row of its own. `runtime/events/internal/timers.ts` has
 * the other direction.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import { isSystemTopic } from "../../../runtime/broker/no_broker.ts";
import { brokerOf } from "../../../runtime/broker/routes.ts";
import { uniqueIdOf } from "../../../runtime/broker/rules.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { waitAtMost } from "../../../runtime/base/system/clock.ts";
import { withdrawInBroker } from "../../../runtime/events/outboxes.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { EventName } from "../outbox_entries.ts";
import type { OutboxEntry, RelaySource } from "../outbox_store.ts";
import type { WaitingEvent } from "../waiting_event.ts";

/** The header of a withdrawal. Like all headers that begin with `Micro-Outbox`, it is not published. */
const WITHDRAWS_HEADER = "Micro-Outbox-Withdraws";

/** The topic of a withdrawal that is a row of its own. Its body names the timer. */
export const WITHDRAWAL_TOPIC = "muon.timer.withdrawn";

/** How long a write waits for its withdrawal, in ms. */
const WRITE_PATIENCE = 1_000;

/** How many withdrawals of writes are remembered for the relay. Another process's relay may read them instead. */
const MAX_REMEMBERED = 10_000;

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
 * Returns the name by which a read skips the withdrawals that are stored with a topic, but not the topic's events.
 * {@link WITHDRAWAL_TOPIC} skips all withdrawals.
 */
export function skipNameOf(topic: string): string {
  return topic === WITHDRAWAL_TOPIC ? topic : `${WITHDRAWAL_TOPIC} ${topic}`;
}

/** Carries out the withdrawals of one outbox. A broker batches those that run at the same time. */
export class Withdrawals {
  readonly #context: Pick<ResourceContext, "process" | "system">;
  /** The attempts of this process's writes, so that its relay need not ask the broker again. */
  readonly #attemptsOfWrites = new Map<string, Promise<void>>();
  /** Whether the last write has waited in vain. Writes then do not wait, so that an outage of the broker does not slow them. */
  #isBrokerSlow = false;

  constructor(context: Pick<ResourceContext, "process" | "system">) {
    this.#context = context;
  }

  /** Tries a withdrawal that a write has just committed, and waits at most `ms` for it. Never rejects. */
  async tryAfterWrite(entry: OutboxEntry, store: Pick<RelaySource, "has">, ms: number): Promise<void> {
    const attempt = this.#withdraw(entry, store);
    const attempts = this.#attemptsOfWrites.set(`${entry.order} ${entry.position}`, attempt);
    if (attempts.size > MAX_REMEMBERED) attempts.delete(attempts.keys().next().value!);
    let hasEnded = false;
    const ending = attempt.then(() => this.#isBrokerSlow = false, () => {}).then(() => hasEnded = true);
    if (this.#isBrokerSlow) return;
    await waitAtMost(this.#context.system.clock, Math.min(ms, WRITE_PATIENCE), ending);
    if (!hasEnded && ms >= WRITE_PATIENCE) this.#isBrokerSlow = true;
  }

  /** Carries out a withdrawal that a relay has read, unless its write has done so. */
  finish(entry: OutboxEntry, store: Pick<RelaySource, "has">): Promise<void> {
    const key = `${entry.order} ${entry.position}`;
    const attempt = this.#attemptsOfWrites.get(key);
    this.#attemptsOfWrites.delete(key);
    return attempt?.catch(() => this.#withdraw(entry, store)) ?? this.#withdraw(entry, store);
  }

  async #withdraw(entry: OutboxEntry, store: Pick<RelaySource, "has">): Promise<void> {
    const { topic, id } = timerNameOf(entry.event!);
    const broker = brokerOf(processOf(this.#context).broker!, topic);
    await withdrawInBroker(broker, { topic, id }, () => store.has(entry));
  }
}

/** @throws {TypeError} If the withdrawal's row is damaged. */
function timerNameOf(withdrawal: WaitingEvent): EventName {
  try {
    return withdrawal.topic === WITHDRAWAL_TOPIC ? JSON.parse(text(withdrawal.body)) : withdrawal;
  } catch (cause) {
    throw new TypeError("The withdrawal names no timer", { cause });
  }
}
