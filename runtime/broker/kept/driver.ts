/**
 * The part of the `memory` broker that supports `durable`, `from` and `read` in tests. It is written as a driver, so
 * that retries and shutdown work as in the brokers that store events.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { type Clock, sleep } from "../../base/system/clock.ts";
import { BROKER_ABILITIES } from "../internal/abilities.ts";
import type { Message } from "../broker.ts";
import type { MemoryDeadLetters } from "../internal/dead_letters.ts";
import type { JoinOptions, QueueDriver } from "../driver.ts";
import type { InternalMember, Reserved } from "../internal/member.ts";
import { RetryShare } from "../internal/retry_share.ts";
import { KeptEvents } from "./events.ts";
import { type MemoryQueueEntry, StoredMemoryQueue } from "./queue.ts";

/** Options of {@link EventKeeping.createDriver}. */
export interface StoringDriverOptions {
  /** The stored events, which all brokers of one in-memory bus share. */
  readonly events: KeptEvents;
  /** Sends a message to all subscribers of the bus, and returns their number. */
  readonly publish: (topic: string, message: Message) => number;
  /** The dead letters of this broker. */
  readonly deadLetters: MemoryDeadLetters;
  /** Determines when retries are due. */
  readonly clock: Clock;
}

/** What the `memory` broker needs to store events. */
export interface EventKeeping {
  /** Creates the event store that all brokers of one in-memory bus share. */
  createEvents(clock: Clock): KeptEvents;
  /** Creates a driver on top of a shared event store. */
  createDriver(options: StoringDriverOptions): QueueDriver;
}

/**
 * The event storage of the `memory` broker. `inMemory()` adds this object to its system as `eventKeeping`, so that only
 * tests load this code.
 */
export const eventKeeping: EventKeeping = {
  createEvents: (clock) => new KeptEvents(clock),
  createDriver: createStoringDriver,
};

function createStoringDriver(options: StoringDriverOptions): QueueDriver {
  const { events, publish } = options;
  return {
    name: "memory",
    can: { ...BROKER_ABILITIES.memory!, durable: true, replay: true, ordered: true, schedule: false },
    publish: (topic, message) => Promise.resolve(publish(topic, message)),
    join: (topic, joinOptions) => Promise.resolve(join(topic, joinOptions, options)),

    async *read(name, { from = "first", follow = false, signal }) {
      const topic = events.topic(name);
      for (let position = topic.start(from); !signal.aborted;) {
        const seenChangeCount = topic.changeNotifier.count;
        const messages = topic.messagesAfter(position);
        if (messages.length === 0 && !follow) return;
        position += messages.length;
        yield* messages;
        if (follow) await topic.changeNotifier.after(seenChangeCount, { signal });
      }
    },

    isFirstQueue: (topic) => Promise.resolve(!events.topic(topic).hasHadQueue),
    queues: () => Promise.resolve(events.queues),
    deleteQueue(name, queue) {
      const topic = events.topic(name);
      topic.queues.delete(topic.queue(queue)!);
      return Promise.resolve();
    },
    controlQueue(name, queueName) {
      const topic = events.topic(name);
      const queue = topic.queue(queueName);
      return Promise.resolve(
        queue && {
          setPaused: (isPaused) => Promise.resolve(queue.setPaused(isPaused)),
          list: ({ after = "0", limit }) => Promise.resolve(queue.list(topic.start({ after }), limit)),
          lastPosition: () => Promise.resolve(String(topic.start("new"))),
          purge: (through) => Promise.resolve(queue.purge(topic.start({ after: through! }))),
        },
      );
    },
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

function join(
  name: string,
  joinOptions: JoinOptions,
  { events, deadLetters, clock }: StoringDriverOptions,
): InternalMember {
  const topic = events.topic(name);
  const queue = topic.queue(joinOptions.queue) ?? new StoredMemoryQueue(joinOptions.queue, clock);
  if (!topic.queues.has(queue)) {
    for (const storedMessage of topic.messagesAfter(topic.start(joinOptions.from))) queue.add(storedMessage);
    topic.queues.add(queue);
  }
  topic.hasHadQueue ||= queue.name !== undefined;
  queue.consumerCount++;
  // From now on, a virtual clock lets a handler run to its end, however many microtasks that takes.
  void clock.nextTurn?.();

  function redrive(entry: MemoryQueueEntry): void {
    const currentQueue = topic.queue(queue.name) ?? queue;
    if (topic.queues.has(currentQueue)) return currentQueue.add(entry);
    throw new MuonError("failed_precondition", `the subscription to "${name}" has ended`, {
      id: "muon.broker",
    });
  }

  function reserve(entry: MemoryQueueEntry): Reserved {
    const { message } = entry;
    const postpone = (delay: number): void => {
      entry.attempts--;
      queue.offer(entry, delay);
    };
    entry.attempts++;
    return {
      topic: name,
      message,
      attempt: entry.attempts,
      done: () => queue.remove(entry),
      retry(delay, reason) {
        entry.lastError = reason;
        queue.offer(entry, delay);
      },
      postpone,
      release: ({ begun }) => begun ? queue.offer(entry, 0) : postpone(0),
      giveUp(reason, attempts = entry.attempts) {
        queue.remove(entry);
        const deadLetter = { topic: name, queue: queue.name, message, attempts, reason };
        deadLetters.add(deadLetter, { again: () => redrive(entry), isLogged: true });
      },
    };
  }

  const retryShare = new RetryShare(() => queue.changeNotifier.wake());
  return {
    retryShare,
    async take(count, signal) {
      // Distribute messages evenly: with several consumers, each takes one message at a time, and the consumer that
      // took the last message lets the others poll first.
      if (queue.lastTaker === this && queue.consumerCount > 1) await (clock.nextTurn?.() ?? sleep(clock, 0));
      const takenEntries = queue.take(queue.consumerCount > 1 ? 1 : count, retryShare);
      if (takenEntries.length > 0) queue.lastTaker = this;
      else if (topic.queues.has(queue)) {
        await queue.changeNotifier.after(queue.changeNotifier.count, { within: queue.untilNext, signal });
      }
      return takenEntries.map(reserve);
    },
    retire() {
      topic.queues.delete(queue);
      queue.changeNotifier.wake();
      return Promise.resolve();
    },
    leave() {
      queue.consumerCount--;
      if (queue.name !== undefined) return;
      topic.queues.delete(queue);
      return queue.backlog.waiting;
    },
  };
}
