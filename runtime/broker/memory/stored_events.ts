/**
 * The events that the `memory` broker stores in a test.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Message, QueueState, ReadFrom, StoredMessage } from "../broker.ts";
import { ChangeNotifier } from "../internal/changes.ts";
import { checkSequencePosition } from "../internal/position.ts";
import { MAX_CHANGE_WAIT, type StoredMemoryQueue } from "./stored_queue.ts";

/** Maximum size of a topic's history, in bytes. The limit does not apply to the messages in the topic's queues. */
const MAX_HISTORY_BYTES = 16 * 2 ** 20;
/** Bytes that are added to the body size of each message when the size of the history is calculated. */
const MESSAGE_OVERHEAD_BYTES = 1_024;

/** The latest messages of a topic, and its queues. Positions count the messages of the topic, from 1. */
export class StoredMemoryTopic {
  /** The queues that get each new message. */
  readonly queues: Set<StoredMemoryQueue> = new Set();
  /** Reports each new message. */
  readonly changeNotifier: ChangeNotifier;
  /** When the topic's first named queue was created, in ms since the epoch. */
  firstQueueTime: number | undefined;
  readonly #name: string;
  readonly #clock: Clock;
  readonly #history: StoredMessage[] = [];
  /** Position and time of the latest message that was dropped from the history. */
  #lastDropped = { position: 0, time: -Infinity };
  #bytes = 0;

  constructor(name: string, clock: Clock) {
    this.#name = name;
    this.#clock = clock;
    this.changeNotifier = new ChangeNotifier(clock, MAX_CHANGE_WAIT);
  }

  /** Returns the queue with this name, if it exists. */
  queue(name: string | undefined): StoredMemoryQueue | undefined {
    return name === undefined ? undefined : this.queues.values().find((queue) => queue.name === name);
  }

  /** Adds a message to the history and to each queue. */
  append(message: Message): void {
    const storedMessage = { position: String(this.start("new") + 1), time: this.#clock.wall(), message };
    this.#history.push(storedMessage);
    this.#bytes += message.body.length + MESSAGE_OVERHEAD_BYTES;
    while (this.#bytes > MAX_HISTORY_BYTES) {
      const oldestMessage = this.#history.shift()!;
      this.#bytes -= oldestMessage.message.body.length + MESSAGE_OVERHEAD_BYTES;
      this.#lastDropped = { position: Number(oldestMessage.position), time: oldestMessage.time };
    }
    for (const queue of this.queues) queue.add(storedMessage);
    this.changeNotifier.wake();
  }

  /**
   * Returns the position after which a reader begins.
   *
   * @throws {MuonError} `out_of_range`, if messages since the given time were dropped.
   */
  start(from: ReadFrom): number {
    checkSequencePosition(from, "memory");
    if (from === "first") return this.#lastDropped.position;
    if (from === "new") return this.#lastDropped.position + this.#history.length;
    if ("after" in from) return Number(from.after);
    const sinceTime = Number(from.time);
    if (sinceTime <= this.#lastDropped.time) throw this.#eventsDroppedError();
    return this.#lastDropped.position + this.#history.findLastIndex(({ time }) => time < sinceTime) + 1;
  }

  /**
   * Returns the messages after a position.
   *
   * @throws {MuonError} `out_of_range`, if some of them were dropped.
   */
  messagesAfter(position: number): StoredMessage[] {
    if (position < this.#lastDropped.position) throw this.#eventsDroppedError();
    return this.#history.slice(position - this.#lastDropped.position);
  }

  #eventsDroppedError(): MuonError {
    const detail =
      `These events of "${this.#name}" are gone: the memory broker keeps the last 16 MiB of a topic`;
    return new MuonError("out_of_range", detail, { id: "muon.broker" });
  }
}

/** The stored topics of one in-memory bus. */
export class StoredEvents {
  readonly #clock: Clock;
  readonly #topicsByName = new Map<string, StoredMemoryTopic>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The states of all named queues. */
  get queues(): readonly QueueState[] {
    return [...this.#topicsByName].flatMap(([topic, { queues }]) =>
      [...queues].flatMap(({ name, consumerCount, backlog }) =>
        name === undefined ? [] : [{ topic, queue: name, members: consumerCount, ...backlog }]
      )
    );
  }

  /** Returns a topic. The first call creates it. */
  topic(name: string): StoredMemoryTopic {
    if (!this.#topicsByName.has(name)) this.#topicsByName.set(name, new StoredMemoryTopic(name, this.#clock));
    return this.#topicsByName.get(name)!;
  }
}
