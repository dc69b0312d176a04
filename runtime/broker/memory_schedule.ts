/**
 * The messages that the `memory` broker keeps for later.
 *
 * @module
 */

import { type Clock, MAX_DELAY, type Timer } from "../system/clock.ts";
import type { Message, ScheduledState } from "./broker.ts";
import type { ScheduledMessage } from "./scheduled.ts";

/** Pause while no subscriber has room for a message that is due, in ms. */
const FULL = 100;

interface Kept extends ScheduledMessage {
  timer?: Timer;
}

/** Publishes messages at their times. Its timers do not keep the process alive. */
export class MemorySchedule {
  readonly #publish: (topic: string, message: Message) => void;
  /** By topic and id. */
  readonly #topics = new Map<string, Map<string, Kept>>();
  #brokers = 0;

  /** @param publish Throws if no subscriber has room. */
  constructor(publish: (topic: string, message: Message) => void) {
    this.#publish = publish;
  }

  /** Counts an open broker. The first catches up on the messages that have become due without one. */
  attach(clock: Clock): void {
    if (this.#brokers++ > 0) return;
    for (const { topic, message, at } of [...this.messages()].sort((a, b) => a.at - b.at)) {
      this.add(topic, message, { at, clock });
    }
  }

  /** Counts a closed broker. After the last, no timer is left. */
  detach(): void {
    if (--this.#brokers > 0) return;
    for (const messages of this.#topics.values()) for (const { timer } of messages.values()) timer?.cancel();
  }

  /** Keeps a message until `at`, instead of one with the same id. */
  add(topic: string, message: Message, { at, clock }: { readonly at: number; readonly clock: Clock }): void {
    this.cancel(topic, message.id);
    const kept: Kept = { topic, message, at };
    this.#topics.set(topic, (this.#topics.get(topic) ?? new Map()).set(message.id, kept));
    const wait = (ms: number): void => void (kept.timer = clock.after(Math.min(MAX_DELAY, ms), due));
    const due = (): void => {
      if (clock.wall() < at) return wait(Math.ceil(at - clock.wall()));
      try {
        this.#publish(topic, message);
        this.cancel(topic, message.id);
      } catch {
        wait(FULL);
      }
    };
    due();
  }

  /** Deletes a message. Returns whether there was one. */
  cancel(topic: string, id: string): boolean {
    const messages = this.#topics.get(topic);
    messages?.get(id)?.timer?.cancel();
    const existed = messages?.delete(id) ?? false;
    if (messages?.size === 0) this.#topics.delete(topic);
    return existed;
  }

  /** Makes a message due now. Returns whether there was one. */
  deliverNow(topic: string, id: string, clock: Clock): boolean {
    const kept = this.#topics.get(topic)?.get(id);
    if (kept !== undefined) this.add(topic, kept.message, { at: clock.wall(), clock });
    return kept !== undefined;
  }

  /** Returns the messages of all topics. */
  *messages(): Generator<ScheduledMessage, void> {
    for (const messages of this.#topics.values()) {
      for (const { topic, message, at } of messages.values()) yield { topic, message, at };
    }
  }

  /** The topics that have messages. */
  get states(): readonly ScheduledState[] {
    return Array.from(this.#topics, ([topic, messages]) => ({
      topic,
      count: messages.size,
      next: [...messages.values()].reduce((first, { at }) => Math.min(first, at), Infinity),
    }));
  }
}
