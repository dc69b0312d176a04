/**
 * Builds a broker from a driver. This module has the life cycle that all such brokers share.
 *
 * @module
 */

import { checkTopicName } from "../base/model/definition.ts";
import { MuonError } from "../base/model/errors.ts";
import { type Logger, SILENT } from "../base/log/log.ts";
import type { Platform, System } from "../base/system/platform.ts";
import { suggestBrokersWith } from "./internal/abilities.ts";
import {
  type Broker,
  type BrokerAbilities,
  type DeadLetters,
  type Message,
  type PublishMessageOptions,
  type QueueState,
  type ReadOptions,
  type Receipt,
  RefusedMessage,
  type RetryPolicy,
  type ScheduledState,
  type StoredMessage,
  type SubscribeOptions,
  type Subscription,
} from "./broker.ts";
import { Consumer, DEFAULT_CONCURRENCY, type InternalConsumerOptions } from "./internal/consumer.ts";
import { MemoryDeadLetters } from "./internal/dead_letters.ts";
import {
  checkSubscribe,
  type DeliveryPolicy,
  deliveryPolicyOf,
  STORED_RETRY,
} from "./internal/delivery_policy.ts";
import type {
  BrokerDriver,
  InboxRoute,
  InProcessDriver,
  InternalJoinOptions,
  JoinOptions,
  ListenDriver,
  QueueDriver,
} from "./driver.ts";
import { Inbox } from "./inbox.ts";
import type { InternalMember } from "./internal/member.ts";
import { fitHeaders } from "./native.ts";
import type { QueueControl } from "./queue_control.ts";
import { defaultStartOf, foreignQueueError } from "./queue_records.ts";
import { DriverOpening } from "./internal/opening.ts";
import { Scheduler } from "./internal/scheduler.ts";
import { PublishSequence } from "./internal/sequence.ts";
import { StoredDeadLetters } from "./internal/stored_letters.ts";

export { ChangeNotifier } from "./internal/changes.ts";
export { Consumer, type ConsumerOptions } from "./internal/consumer.ts";
export {
  checkLease,
  DEFAULT_BROKER_LEASE,
  IN_TRANSIT_WAIT,
  type InternalMember,
  type InternalReserved,
  LEASE_FLAG,
  type Member,
  type Reserved,
} from "./internal/member.ts";
export { openBroker, type OpeningOptions } from "./internal/opening.ts";
export { OrderedBatches } from "./internal/ordered_batches.ts";
export { checkSequencePosition } from "./internal/position.ts";
export {
  checkRetention,
  DEDUPLICATION_WINDOW,
  deletedQueueRowOf,
  DISK_RETENTION,
  eventsDeletedError,
  nextRetention,
  RETENTION_FLAG,
  type TopicRole,
  UNSET_RETENTION,
} from "./internal/retention.ts";
export { DeliveryQueue, RetryShare, UNBLOCKED_OFFSET } from "./internal/retry_share.ts";
export type { ScheduleStore } from "./internal/scheduler.ts";
export { parseStoredHeader } from "./internal/stored_header.ts";

/** The latest time that a `Date` can have, in ms since the epoch. */
const MAX_DATE_TIME = 8.64e15;
/** How long closing waits for messages that are being published, in ms. */
const FLUSH_TIMEOUT = 2_000;
/** The member of a driver that implements an ability. */
const MEMBERS_BY_ABILITY = [
  ["replay", "read"],
  ["schedule", "schedule"],
  ["pause", "controlQueue"],
  ["list", "controlQueue"],
  ["purge", "controlQueue"],
] as const;

/** What {@link createBroker} needs besides the driver. A plugin can pass its own context. */
export interface BrokerContext {
  /** The clock, random numbers, and a way to wait for the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random"> & { readonly platform?: Pick<Platform, "endOfTurn"> };
  /** Logs dead letters and failures. @default {SILENT} */
  readonly log?: Logger | undefined;
  /** `maxMessage`: maximum size of a body, in bytes. @default {no limit} */
  readonly limits?: { readonly maxMessage?: number | undefined };
  /** Default retry policy of a driver with `join`. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy> | undefined;
  /** Queueing and retries of a driver with `listen`. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy> | undefined;
}

/**
 * Creates a broker from a driver. The broker checks topics, sizes and options, runs handlers, renews reservations,
 * retries, publishes delayed messages, reports problems, and shuts down in order. Disposing the broker disposes the
 * driver.
 *
 * @throws {TypeError} If the driver declares an ability but lacks the property that implements the ability.
 *
 * @example
 * ```ts
 * export default definePlugin({
 *   kind: "broker",
 *   name: "nsq",
 *   create: async (context) => createBroker(await connectNsq(context.address), context),
 * });
 * ```
 */
export function createBroker(driver: BrokerDriver, context: BrokerContext): Broker {
  for (const [ability, member] of MEMBERS_BY_ABILITY) {
    if (!driver.can[ability] || driver[member] !== undefined) continue;
    throw new TypeError(`The driver "${driver.name}" declares can.${ability}, but has no "${member}"`);
  }
  return new DriverBroker(driver, context);
}

function isInProcess(driver: BrokerDriver): driver is InProcessDriver {
  return "inboxRouteOf" in driver;
}

/** The arguments of a subscription that is being added. */
interface SubscribeRequest {
  readonly topic: string;
  readonly handle: Parameters<Broker["subscribe"]>[1];
  readonly subscribe: SubscribeOptions;
  readonly join: JoinOptions;
}

/** @throws {MuonError} `failed_precondition`, if another service owns the subscription's queue. */
async function claimQueue(
  { owners }: QueueDriver,
  { topic, subscribe: { queue, owner: service } }: Pick<SubscribeRequest, "topic" | "subscribe">,
): Promise<void> {
  if (owners === undefined || queue === undefined || service === undefined) return;
  const owner = await owners.claim(topic, queue, service);
  if (owner !== service) throw foreignQueueError({ topic, queue, service, owner });
}

class DriverBroker implements Broker {
  readonly name: string;
  readonly can: BrokerAbilities;
  readonly namespace: string | undefined;
  declare readonly address?: string | undefined;
  // These optional methods are only declared, not initialized, because callers test whether they exist.
  declare readonly open?: () => Promise<void>;
  declare readonly deadLetters?: DeadLetters;
  declare readonly read?: NonNullable<Broker["read"]>;
  declare readonly cancel?: NonNullable<Broker["cancel"]>;
  declare readonly scheduled?: () => Promise<readonly ScheduledState[]>;
  declare readonly findScheduled?: NonNullable<Broker["findScheduled"]>;
  declare readonly deliverNow?: NonNullable<Broker["deliverNow"]>;
  declare readonly queues?: () => Promise<readonly QueueState[]>;
  declare readonly deleteQueue?: NonNullable<Broker["deleteQueue"]>;
  declare readonly storedId?: NonNullable<Broker["storedId"]>;
  declare readonly owners?: NonNullable<Broker["owners"]>;
  readonly #driver: BrokerDriver;
  readonly #opening: DriverOpening;
  readonly #context: BrokerContext;
  readonly #log: Logger;
  readonly #policy: DeliveryPolicy;
  readonly #scheduler: Scheduler | undefined;
  readonly #subscriptions = new Set<Subscription>();
  readonly #sequences = new WeakMap<object, PublishSequence>();
  readonly #closeController = new AbortController();
  #listenerCount = 0;
  #publishingCount = 0;
  #onAllPublished: (() => void) | undefined;
  #pendingFlush: Promise<void> | undefined;

  constructor(driver: BrokerDriver, context: BrokerContext) {
    const { system: { clock }, log = SILENT } = context;
    const { schedule } = driver;
    this.name = driver.name;
    this.can = driver.can;
    this.namespace = driver.namespace;
    // Ask the driver each time, because it may learn its address only when it is first used.
    if ("address" in driver) Object.defineProperty(this, "address", { get: () => driver.address });
    this.#driver = driver;
    this.#opening = new DriverOpening(driver);
    if (driver.open !== undefined) this.open = () => this.#opening.open();
    this.#context = context;
    this.#log = log;
    this.#policy = deliveryPolicyOf(context.policy);
    if ("listen" in driver) this.deadLetters = new MemoryDeadLetters({ clock, log });
    else if (isInProcess(driver)) this.deadLetters = driver.deadLetters;
    else if (driver.letters !== undefined) {
      this.deadLetters = new StoredDeadLetters(driver.letters, clock, this.#opening);
    }
    if (driver.read !== undefined) this.read = (topic, options) => this.#read(topic, options);
    if (driver.queues !== undefined) this.queues = () => this.#runIfOpen("queues", () => driver.queues!());
    if (driver.deleteQueue !== undefined) {
      this.deleteQueue = (topic, queue) => this.#deleteQueue(topic, queue);
    }
    if (driver.storedId !== undefined) {
      this.storedId = () => this.#runIfOpen("storedId", () => driver.storedId!());
    }
    const { owners } = driver as QueueDriver;
    if (owners !== undefined) {
      this.owners = {
        get: (topic, queue) => this.#runIfOpen("owners", () => owners.get(topic, queue)),
        release: (topic, queue) => this.#runIfOpen("owners", () => owners.release(topic, queue)),
      };
    }
    if (schedule === undefined) return;
    if (schedule.release !== undefined) {
      this.#scheduler = new Scheduler(schedule, { clock, log, signal: this.#closeController.signal });
    }
    this.scheduled = () => this.#runIfOpen("scheduled", () => schedule.list());
    if (schedule.findScheduled !== undefined) {
      this.findScheduled = (query) => this.#runIfOpen("findScheduled", () => schedule.findScheduled!(query));
    }
    if (schedule.deliverNow !== undefined) {
      this.deliverNow = (topic, id) => this.#runIfOpen("deliverNow", () => schedule.deliverNow!(topic, id));
    }
    this.cancel = async (topic, id, occurrence) => {
      this.#checkTopicAndOpen("cancel", topic);
      return await this.#opening.run(() => schedule.cancel(topic, id, occurrence));
    };
  }

  async publish(topic: string, message: Message, options: PublishMessageOptions = {}): Promise<Receipt> {
    const { signal, at } = options;
    const { maxMessage = Infinity } = this.#context.limits ?? {};
    signal?.throwIfAborted();
    this.#checkTopicAndOpen("publish", topic);
    if (this.can.maxHeader !== undefined) message = fitHeaders(message, this.can.maxHeader);
    if (message.body.length > maxMessage) {
      throw new RefusedMessage(
        `the message for "${topic}" has ${message.body.length} bytes: at most ${maxMessage} are taken (limits.maxMessage)`,
      );
    }
    const pendingPublish = this.#opening.run(
      () =>
        at === undefined
          ? this.#publishNow(topic, message, options)
          : this.#publishAt(topic, message, { ...options, at }),
      signal,
    );
    this.#publishingCount++;
    try {
      return { id: message.id, accepted: await pendingPublish };
    } finally {
      if (--this.#publishingCount === 0) this.#onAllPublished?.();
    }
  }

  #publishNow(topic: string, message: Message, options: PublishMessageOptions): Promise<number> {
    const { signal, inSequence, deduplicationId } = options;
    const { platform } = this.#context.system;
    if (inSequence === undefined || this.#driver.publishAll === undefined || platform === undefined) {
      return this.#driver.publish(topic, message, options);
    }
    const sequence = this.#sequences.get(inSequence.sequence) ?? new PublishSequence(this.#driver, platform);
    this.#sequences.set(inSequence.sequence, sequence);
    const stored = sequence.add({ topic, message, signal, deduplicationId });
    inSequence.queued();
    return stored;
  }

  async #publishAt(
    topic: string,
    message: Message,
    { at, delay, signal }: PublishMessageOptions & { readonly at: number },
  ): Promise<number> {
    const { schedule } = this.#driver;
    if (schedule === undefined) {
      const detail = `the ${this.name} broker cannot keep an event for later${
        suggestBrokersWith("schedule", [], this)
      }`;
      throw new MuonError("unimplemented", detail, { id: "muon.broker", notProcessed: true });
    }
    if (typeof at !== "number" || !(Math.abs(at) <= MAX_DATE_TIME)) {
      throw new RangeError(`at must be a time in ms since the epoch: current value is ${at}`);
    }
    if (delay !== undefined && !(Math.abs(delay) <= MAX_DATE_TIME)) {
      throw new RangeError(`delay must be a number of ms: current value is ${delay}`);
    }
    if (at <= this.#context.system.clock.wall()) {
      await schedule.cancel(topic, message.id);
      return await this.#driver.publish(topic, message, { signal });
    }
    await schedule.add(topic, message, { at: Math.ceil(at), delay: delay && Math.ceil(delay), signal });
    this.#scheduler?.expect(at);
    return 1;
  }

  async *#read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    this.#checkTopicAndOpen("read", topic);
    if (this.open !== undefined) await this.#opening.run(() => Promise.resolve());
    if (options.follow && !options.inspectOnly) this.#scheduler?.start();
    const closeSignal = this.#closeController.signal;
    const signal = options.signal === undefined
      ? closeSignal
      : AbortSignal.any([options.signal, closeSignal]);
    for await (const storedMessage of this.#driver.read!(topic, { ...options, signal })) {
      if (signal.aborted) return;
      yield storedMessage;
    }
  }

  async controlQueue(topic: string, queue: string): Promise<QueueControl | undefined> {
    this.#checkTopicAndOpen("controlQueue", topic);
    return await this.#opening.run(async () => await this.#driver.controlQueue?.(topic, queue));
  }

  async #deleteQueue(topic: string, queue: string): Promise<boolean> {
    this.#checkTopicAndOpen("deleteQueue", topic);
    const queueState = (await this.queues!()).find((state) => state.topic === topic && state.queue === queue);
    if (queueState === undefined) return false;
    if (queueState.members > 0) {
      throw new MuonError(
        "failed_precondition",
        `the queue "${queue}" of "${topic}" is in use: stop its members first (${queueState.members})`,
        { id: "muon.broker" },
      );
    }
    // End the topic's first ten minutes, or a queue of the same name would get the deleted events again.
    const { firstQueues } = this.#driver as QueueDriver;
    if (await firstQueues?.timeOf(topic)) await firstQueues!.record(topic, 0);
    await this.#driver.deleteQueue!(topic, queue);
    return true;
  }

  async subscribe(
    topic: string,
    handle: SubscribeRequest["handle"],
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkSubscribe(this, { ...options, topic });
    this.#checkTopicAndOpen("subscribe", topic);
    const { queue, from = "new", concurrency = DEFAULT_CONCURRENCY } = options;
    const joinOptions: InternalJoinOptions = {
      queue,
      from,
      concurrency,
      ...options.from === "new" && { asksForNew: true },
      ...options.durable && { isDurable: true },
    };
    const request = { topic, handle, subscribe: options, join: joinOptions };
    const driver = this.#driver;
    const route = isInProcess(driver) ? driver.inboxRouteOf(topic, joinOptions) : undefined;
    const subscription = await this.#opening.run(() => {
      if (route !== undefined) return this.#openInbox(route, request);
      return "listen" in driver ? this.#listen(driver, request) : this.#joinQueue(driver, request);
    });
    this.#subscriptions.add(subscription);
    void subscription.closed.then(() => this.#subscriptions.delete(subscription));
    if (this.#closeController.signal.aborted) await subscription[Symbol.asyncDispose]();
    this.#assertOpen("subscribe");
    this.#scheduler?.start();
    return subscription;
  }

  async #joinQueue(
    driver: QueueDriver,
    { topic, handle, subscribe, join }: SubscribeRequest,
  ): Promise<Subscription> {
    const { system, retry } = this.#context;
    const log = this.#log;
    const queueMember = await this.#joinAtStart(driver, { topic, subscribe, join });
    const leaveQueue = async (): Promise<void> => {
      try {
        const events = await queueMember.leave();
        if (!events) return;
        log.warn(
          "events were not handled before their subscription ended; it has no queue that could keep them",
          {
            topic,
            events,
          },
        );
      } catch (error) {
        log.warn("subscription not removed, it expires by itself", { topic, queue: join.queue, error });
      }
    };
    // Claim the queue before the consumer exists, so that a refused service takes no event.
    await claimQueue(driver, { topic, subscribe }).catch(async (error) => {
      await leaveQueue();
      throw error;
    });
    const consumerOptions: InternalConsumerOptions = {
      topic,
      handle,
      subscribe,
      system,
      log,
      retry: { ...STORED_RETRY, ...retry },
      lease: queueMember.lease,
      retiresFromQueue: queueMember.retiresFromQueue,
      pipelined: queueMember.pipelined,
      retryShare: queueMember.retryShare,
      releasesLateMessages: driver.can.list,
      take: (count, signal) => queueMember.take(count, signal),
      warnings: () => queueMember.warnings,
      ...(queueMember.renew && { renew: queueMember.renew.bind(queueMember) }),
      ...(queueMember.retire && { retire: queueMember.retire.bind(queueMember) }),
      buried: () => void (this.deadLetters instanceof StoredDeadLetters && this.deadLetters.total++),
      ended: leaveQueue,
    };
    return new Consumer(consumerOptions);
  }

  async #joinAtStart(
    driver: QueueDriver,
    { topic, subscribe, join }: Omit<SubscribeRequest, "handle">,
  ): Promise<InternalMember> {
    const [{ queue }, now] = [join, Math.floor(this.#context.system.clock.wall())];
    const from = queue === undefined || driver.firstQueues === undefined
      ? undefined
      : await defaultStartOf(driver.firstQueues, { topic, queue, now });
    if (from === undefined || subscribe.from !== undefined) return await driver.join(topic, join);
    try {
      return await driver.join(topic, { ...join, from });
    } catch (error) {
      if (MuonError.from(error).status !== "out_of_range") throw error;
      // Retention has deleted an event since that time, so all events that are left are recent enough.
      return await driver.join(topic, { ...join, from: "first" });
    }
  }

  #listen(driver: ListenDriver, request: SubscribeRequest): Promise<Subscription> {
    // Remember the topic of each message: in a subscription to a pattern, the messages have different topics.
    const topicsByMessage = new WeakMap<Message, string>();
    const listen = (inbox: Inbox): ReturnType<ListenDriver["listen"]> =>
      driver.listen(request.topic, {
        ...request.join,
        deliver: (topic, message) => {
          topicsByMessage.set(message, topic);
          if (!inbox.offer(message)) inbox.missed();
        },
      });
    return this.#openInbox({ id: `${++this.#listenerCount}`, listen }, {
      ...request,
      handle: (delivery) => request.handle({ ...delivery, topic: topicsByMessage.get(delivery.message)! }),
    });
  }

  async #openInbox(
    { id, pass, listen }: InboxRoute,
    { topic, handle, subscribe }: SubscribeRequest,
  ): Promise<Subscription> {
    const inbox = new Inbox({
      id,
      topic,
      handle,
      subscribe,
      pass,
      policy: this.#policy,
      system: this.#context.system,
      dead: this.deadLetters as MemoryDeadLetters,
      log: this.#log,
    });
    const listener = await listen(inbox);
    let pendingLeave: Promise<void> | undefined;
    return {
      closed: inbox.closed,
      get problem(): Error | undefined {
        return listener.problem;
      },
      get backlog(): Inbox["backlog"] {
        return inbox.backlog;
      },
      drain: (signal) => (pendingLeave ??= listener.leave()).finally(() => inbox.drain(signal)),
      [Symbol.asyncDispose]: () => (pendingLeave ??= listener.leave()).finally(() => inbox.close()),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
    this.#pendingFlush ??= this.#flush();
    await Promise.all([...this.#subscriptions].map((subscription) => subscription[Symbol.asyncDispose]()));
    await this.#pendingFlush;
    await this.#driver[Symbol.asyncDispose]();
  }

  /** Waits for the messages that are being published, because closing the driver would make those publications fail. */
  async #flush(): Promise<void> {
    if (this.#publishingCount === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#context.system.clock.after(FLUSH_TIMEOUT, this.#onAllPublished = resolve);
    await promise;
    timer.cancel();
  }

  async #runIfOpen<T>(operation: string, work: () => Promise<T>): Promise<T> {
    this.#assertOpen(operation);
    return await this.#opening.run(work);
  }

  #checkTopicAndOpen(operation: string, topic: string): void {
    checkTopicName(topic);
    this.#driver.checkTopic?.(topic);
    this.#assertOpen(operation);
  }

  #assertOpen(operation: string): void {
    if (!this.#closeController.signal.aborted) return;
    throw new MuonError(
      "failed_precondition",
      `The ${this.name} broker is closed: ${operation} cannot be done`,
      {
        id: "muon.broker",
      },
    );
  }
}
