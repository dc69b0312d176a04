/**
 * The delayed messages of the `memory` broker.
 *
 * @module
 */

import { type Clock, MAX_DELAY, type Timer } from "../../base/system/clock.ts";
import type { Message, ScheduledState } from "../broker.ts";
import { OCCURRENCE_HEADER } from "../internal/event_identity.ts";
import type { ScheduledMessage, ScheduledQuery } from "../internal/scheduled.ts";

/** Delay before a due message is published again after all subscribers were full, in ms. */
const FULL_RETRY_DELAY = 100;

interface DelayedEntry extends ScheduledMessage {
  timer?: Timer;
}

/** Publishes delayed messages when they are due. Its timers do not keep the process alive. */
export class MemorySchedule {
  readonly #publish: (topic: string, message: Message) => void;
  /** The delayed messages, by topic and then by message id. */
  readonly #entriesByTopic = new Map<string, Map<string, DelayedEntry>>();
  #brokerCount = 0;

  /** @param publish Publishes a message. Throws if all subscribers are full. */
  constructor(publish: (topic: string, message: Message) => void) {
    this.#publish = publish;
  }

  /**
   * Registers an open broker. The first broker restarts the timers, and publishes the messages that became due while no
   * broker was open.
   */
  attach(clock: Clock): void {
    if (this.#brokerCount++ > 0) return;
    for (const { topic, message, at } of [...this.messages()].sort((a, b) => a.at - b.at)) {
      this.add(topic, message, { at, clock });
    }
  }

  /** Unregisters a broker that has closed. When the last broker closes, all timers are canceled. */
  detach(): void {
    if (--this.#brokerCount > 0) return;
    for (const messages of this.#entriesByTopic.values()) {
      for (const { timer } of messages.values()) timer?.cancel();
    }
  }

  /** Stores a message until `at`. It replaces a message with the same topic and id. */
  add(topic: string, message: Message, { at, clock }: { readonly at: number; readonly clock: Clock }): void {
    this.cancel(topic, message.id);
    const entry: DelayedEntry = { topic, message, at };
    this.#entriesByTopic.set(topic, (this.#entriesByTopic.get(topic) ?? new Map()).set(message.id, entry));
    const startTimer = (ms: number): void =>
      void (entry.timer = clock.after(Math.min(MAX_DELAY, ms), publishIfDue));
    const publishIfDue = (): void => {
      if (clock.wall() < at) return startTimer(Math.ceil(at - clock.wall()));
      try {
        this.#publish(topic, message);
        this.cancel(topic, message.id);
      } catch {
        startTimer(FULL_RETRY_DELAY);
      }
    };
    publishIfDue();
  }

  /** Deletes a message, with `occurrence` only if it is that occurrence. Returns whether it did. */
  cancel(topic: string, id: string, occurrence?: string): boolean {
    const messages = this.#entriesByTopic.get(topic);
    if (occurrence !== undefined && messages?.get(id)?.message.header[OCCURRENCE_HEADER] !== occurrence) {
      return false;
    }
    messages?.get(id)?.timer?.cancel();
    const wasScheduled = messages?.delete(id) ?? false;
    if (messages?.size === 0) this.#entriesByTopic.delete(topic);
    return wasScheduled;
  }

  /** Makes a message due now. Returns whether the message existed. */
  deliverNow(topic: string, id: string, clock: Clock): boolean {
    const entry = this.#entriesByTopic.get(topic)?.get(id);
    if (entry !== undefined) this.add(topic, entry.message, { at: clock.wall(), clock });
    return entry !== undefined;
  }

  /** Returns the messages of all topics, or with both a topic and an id, only that message. */
  *messages({ topic, id }: Omit<ScheduledQuery, "limit"> = {}): Generator<ScheduledMessage, void> {
    if (topic !== undefined && id !== undefined) {
      const entry = this.#entriesByTopic.get(topic)?.get(id);
      if (entry !== undefined) yield { topic, message: entry.message, at: entry.at };
      return;
    }
    for (const messages of this.#entriesByTopic.values()) {
      for (const { topic, message, at } of messages.values()) yield { topic, message, at };
    }
  }

  /** For each topic with delayed messages, their number and the earliest due time. */
  get states(): readonly ScheduledState[] {
    return Array.from(this.#entriesByTopic, ([topic, messages]) => ({
      topic,
      count: messages.size,
      next: [...messages.values()].reduce((first, { at }) => Math.min(first, at), Infinity),
    }));
  }
}
