/**
 * The driver of the `memory` broker. Its subscribers have inboxes, as with `http`. In a test, it also stores events, so
 * that durable subscriptions retry and shut down as on the brokers of production.
 *
 * @module
 */

import type { DeliveryPolicy } from "../internal/delivery_policy.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type Clock, sleep } from "../../base/system/clock.ts";
import { FairLoop } from "../../base/util/fair_loop.ts";
import type { Message } from "../broker.ts";
import type { InProcessDriver, JoinOptions } from "../driver.ts";
import { BROKER_ABILITIES } from "../internal/abilities.ts";
import { MemoryDeadLetters } from "../internal/dead_letters.ts";
import type { InternalMember, Reserved } from "../internal/member.ts";
import { RetryShare } from "../internal/retry_share.ts";
import { soonestOf } from "../internal/scheduled.ts";
import { formatPurgeMark, parsePurgeMark } from "../queue_control.ts";
import { MemoryBus } from "./bus.ts";
import { StoredEvents } from "./stored_events.ts";
import { type MemoryQueueEntry, StoredMemoryQueue } from "./stored_queue.ts";

/** Options of `createMemoryBroker`. */
export interface MemoryBrokerOptions {
  /**
   * Clock, and random numbers for jitter. With `platform`, a loop that publishes still lets timers and other calls run.
   */
  readonly system: Pick<System, "clock" | "random"> & {
    readonly platform?: Pick<Platform, "endOfTurn">;
    /** For tests: whether the broker supports `durable`, `from` and `read`. `inMemory()` sets it. @default {false} */
    readonly storesEvents?: boolean;
  };
  /** The bus to publish to. Other brokers can share it. @default {a new bus} */
  readonly bus?: MemoryBus;
  /** Logs each dead letter. @default {SILENT} */
  readonly log?: Logger;
  /** Queueing and retries. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy>;
  /** Size in bytes above which other brokers refuse a body. This one logs a warning, once. @default {no limit} */
  readonly maxMessage?: number;
}

/** Creates the driver of one `memory` broker. */
export function createMemoryDriver(options: MemoryBrokerOptions): InProcessDriver {
  const { system: { clock, platform, storesEvents }, bus = new MemoryBus(), log = SILENT } = options;
  const { schedule } = bus;
  const events = storesEvents ? bus.stored ??= new StoredEvents(clock) : undefined;
  const deadLetters = new MemoryDeadLetters({ clock, log });
  const loop = new FairLoop(platform);
  let latestPause: Promise<void> | undefined;
  let hasWarnedOfSize = false;
  let isAttached = !clock.virtual;
  if (isAttached) schedule.attach(clock);

  /** Returns the pause that a message must wait for. Later messages wait for it, too, so that they keep their order. */
  function admit(topic: string, { body }: Message): Promise<void> | undefined {
    if (body.length > (options.maxMessage ?? Infinity) && !hasWarnedOfSize) {
      hasWarnedOfSize = true;
      log.warn("an event is over limits.maxMessage: only the memory broker takes it", { topic });
    }
    return latestPause = loop.next() ?? latestPause;
  }

  return {
    name: "memory",
    can: BROKER_ABILITIES.memory!,
    ...events && storingMembersOf(events),
    deadLetters,
    async publish(topic, message, { deduplicationId }) {
      await admit(topic, message);
      return deduplicationId === undefined
        ? bus.publish(topic, message)
        : bus.publishOnce({ topic, message, deduplicationId }, clock.wall());
    },
    schedule: {
      async add(topic, message, { at }) {
        await admit(topic, message);
        schedule.add(topic, message, { at, clock });
      },
      cancel: (topic, id, occurrence) => Promise.resolve(schedule.cancel(topic, id, occurrence)),
      list: () => Promise.resolve(schedule.states),
      findScheduled: (query) => soonestOf(schedule.messages(query), query),
      deliverNow: (topic, id) => Promise.resolve(schedule.deliverNow(topic, id, clock)),
    },
    inboxRouteOf(topic, { queue, from, isDurable }) {
      const isStored = events !== undefined &&
        (isDurable || from !== "new" || events.topic(topic).queue(queue) !== undefined);
      return isStored ? undefined : bus.routeTo(topic, queue);
    },
    join: (topic, joinOptions) =>
      Promise.resolve(join(topic, joinOptions, { events: events!, deadLetters, clock })),
    queues: () => Promise.resolve([...bus.queues, ...bus.stored?.queues ?? []]),
    deleteQueue(name, queue) {
      // Only a stored queue exists without members.
      const topic = bus.stored!.topic(name);
      topic.queues.delete(topic.queue(queue)!);
      return Promise.resolve();
    },
    [Symbol.asyncDispose]() {
      if (isAttached) schedule.detach();
      isAttached = false;
      return Promise.resolve();
    },
  };
}

/** Returns what the driver has only if it stores events. */
function storingMembersOf(
  events: StoredEvents,
): Pick<InProcessDriver, "can" | "read" | "firstQueues" | "owners" | "controlQueue"> {
  return {
    can: {
      ...BROKER_ABILITIES.memory!,
      replay: true,
      pause: true,
      list: true,
      purge: true,
      simulatesDurable: true,
    },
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
    firstQueues: {
      isFirst: (topic) => Promise.resolve(events.topic(topic).firstQueueTime === undefined),
      timeOf: (topic) => Promise.resolve(events.topic(topic).firstQueueTime),
      record: (topic, time) => Promise.resolve(void (events.topic(topic).firstQueueTime = time)),
    },
    owners: {
      get: (topic, queue) => Promise.resolve(events.topic(topic).queue(queue)?.owner),
      claim: (topic, queue, service) => Promise.resolve(events.topic(topic).queue(queue)!.owner ??= service),
      release: (topic, queue) => Promise.resolve(void delete events.topic(topic).queue(queue)?.owner),
    },
    controlQueue(name, queueName) {
      const topic = events.topic(name);
      const queue = topic.queue(queueName);
      return Promise.resolve(
        queue && {
          setPaused: (isPaused) => Promise.resolve(queue.setPaused(isPaused)),
          list: ({ after = "0", limit }) => Promise.resolve(queue.list(topic.start({ after }), limit)),
          lastPosition: () =>
            Promise.resolve(formatPurgeMark({ position: topic.start("new"), redrives: queue.redriveCount })),
          purge: (through) => Promise.resolve(queue.purge(parsePurgeMark(through!))),
          change: (position, action) => Promise.resolve(queue.change(position, action)),
        },
      );
    },
  };
}

/** Adds a consumer to a stored queue. */
function join(
  name: string,
  joinOptions: JoinOptions,
  { events, deadLetters, clock }: {
    readonly events: StoredEvents;
    readonly deadLetters: MemoryDeadLetters;
    readonly clock: Clock;
  },
): InternalMember {
  const topic = events.topic(name);
  const queue = topic.queue(joinOptions.queue) ?? new StoredMemoryQueue(joinOptions.queue, clock);
  if (!topic.queues.has(queue)) {
    for (const storedMessage of topic.messagesAfter(topic.start(joinOptions.from))) queue.add(storedMessage);
    topic.queues.add(queue);
  }
  queue.consumerCount++;
  // From now on, a virtual clock lets a handler run to its end, however many microtasks that takes.
  void clock.nextTurn?.();

  function redrive(entry: MemoryQueueEntry): void {
    const currentQueue = topic.queue(queue.name) ?? queue;
    if (topic.queues.has(currentQueue)) return currentQueue.add(entry, true);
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
