/**
 * The `memory` broker, for a single process and for tests that simulate several processes in one.
 *
 * @module
 */

import { checkTopicName } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { importApart } from "../../base/system/async_context.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { BROKER_ABILITIES } from "../internal/abilities.ts";
import type {
  Broker,
  BrokerAbilities,
  Delivery,
  DeliveryResult,
  Message,
  PublishMessageOptions,
  QueueState,
  Receipt,
  ScheduledState,
  SubscribeOptions,
  Subscription,
} from "../broker.ts";
import { createBroker } from "../create_broker.ts";
import { MemoryDeadLetters } from "../internal/dead_letters.ts";
import { checkSubscribe, type DeliveryPolicy, deliveryPolicyOf } from "../internal/delivery_policy.ts";
import { FairLoop } from "../../base/util/fair_loop.ts";
import { type Handed, type History, Inbox } from "../inbox.ts";
import type { EventKeeping } from "../kept/driver.ts";
import type { KeptEvents } from "../kept/events.ts";
import { MemorySchedule } from "./schedule.ts";
import type { QueueControl } from "../queue_control.ts";
import type { ScheduledMessage, ScheduledQuery } from "../internal/scheduled.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { sharedBy } from "../../base/util/shared.ts";
import { nameIn } from "../../base/system/namespace.ts";

/** The members of a queue, or one subscription without a queue. One of them receives each message. */
interface Group {
  readonly queue: string | undefined;
  readonly members: Member[];
  next: number;
}

interface Member {
  readonly id: string;
  readonly inbox: Inbox;
}

/** What a bus keeps, from the moment when the broker of a test uses it. */
const KEPT = new WeakMap<MemoryBus, KeptEvents>();

/**
 * The bus of one or more memory brokers. Brokers that share a bus reach each other's subscribers, like processes that
 * share a backend.
 *
 * @example
 * ```ts
 * const bus = new MemoryBus();
 * const here = createMemoryBroker({ system, bus });
 * const there = createMemoryBroker({ system, bus });
 * ```
 */
export class MemoryBus {
  readonly #topics = new Map<string, Map<string, Group>>();
  #subscriptions = 0;

  /** The queues of all topics. One exists while it has members. */
  get queues(): readonly QueueState[] {
    return [...this.#topics].flatMap(([topic, groups]) =>
      [...groups.values()].flatMap(({ queue, members }): QueueState | QueueState[] => {
        if (queue === undefined) return [];
        const backlogs = members.map(({ inbox }) => inbox.backlog);
        const waiting = backlogs.reduce((sum, { waiting }) => sum + waiting, 0);
        const oldest = Math.min(...backlogs.map(({ oldest }) => oldest ?? Infinity));
        return {
          topic,
          queue,
          members: members.length,
          waiting,
          oldest: oldest === Infinity ? undefined : oldest,
        };
      })
    );
  }

  /** Returns a new id for a subscription, unique on this bus. */
  nextId(): string {
    return `${++this.#subscriptions}`;
  }

  /** Adds an inbox to a topic, as a member of a queue if one is given. */
  add(inbox: Inbox, at: Place): void {
    let groups = this.#topics.get(at.topic);
    if (groups === undefined) this.#topics.set(at.topic, groups = new Map());
    const group = groups.get(keyOf(at));
    if (group === undefined) {
      groups.set(keyOf(at), { queue: at.queue, members: [{ id: at.id, inbox }], next: 0 });
    } else group.members.push({ id: at.id, inbox });
  }

  /** Removes an inbox. */
  remove(at: Place): void {
    const groups = this.#topics.get(at.topic);
    const group = groups?.get(keyOf(at));
    if (groups === undefined || group === undefined) return;
    const index = group.members.findIndex(({ id }) => id === at.id);
    if (index >= 0) group.members.splice(index, 1);
    if (group.members.length === 0) groups.delete(keyOf(at));
    if (groups.size === 0) this.#topics.delete(at.topic);
  }

  /**
   * Sends a message to every group of a topic. Groups without room lose it, and log that.
   *
   * @returns The number of groups that received it.
   * @throws {MuonError} `resource_exhausted`, if there are groups and none has room.
   */
  publish(topic: string, message: Message): number {
    const kept = KEPT.get(this)?.topic(topic);
    let accepted = kept?.queues.size ?? 0;
    const full: Inbox[] = [];
    for (const group of this.#topics.get(topic)?.values() ?? []) {
      // A durable member has joined this queue, which must get the message only once.
      if (kept?.queue(group.queue) !== undefined) continue;
      const inbox = choose(group, { from: group.members, message });
      if (inbox === undefined) full.push(group.members[0]!.inbox);
      else {
        inbox.offer(message);
        accepted++;
      }
    }
    // Throw only if nobody has the message. Otherwise a retry would send it twice to those who have it.
    if (full.length > 0 && accepted === 0) throw full[0]!.full();
    for (const inbox of full) inbox.missed();
    kept?.append(message);
    return accepted;
  }

  /** Offers a message that one member of a queue could not handle to the members that have not received it. */
  pass(message: Message, { at, history }: { readonly at: Place; readonly history: History }): Handed {
    const group = this.#topics.get(at.topic)?.get(keyOf(at));
    const others = group?.members.filter(({ id }) => !history.tried.includes(id)) ?? [];
    if (group === undefined || others.length === 0) return "none";
    return choose(group, { from: others, message })?.offer(message, history) ? "taken" : "busy";
  }
}

/** Returns the messages for later on a bus. They outlast the broker that published them. */
function scheduleOf(bus: MemoryBus): MemorySchedule {
  return sharedBy(bus, "schedule", () => new MemorySchedule((topic, message) => bus.publish(topic, message)));
}

/** A subscription's place on a {@link MemoryBus}. */
export interface Place {
  /** Its id, from {@link MemoryBus.nextId}. */
  readonly id: string;
  /** Its topic. */
  readonly topic: string;
  /** Its queue. `undefined`: it receives every message. */
  readonly queue: string | undefined;
}

function keyOf({ id, queue }: Place): string {
  return queue === undefined ? `b ${id}` : `q ${queue}`;
}

/** Returns the inbox of the next member in turn. Skips members that have no room for the message. */
function choose(
  group: Group,
  { from, message }: { readonly from: readonly Member[]; readonly message: Message },
): Inbox | undefined {
  for (let i = 0; i < from.length; i++) {
    const { inbox } = from[(group.next + i) % from.length]!;
    if (!inbox.hasRoomFor(message)) continue;
    group.next = (group.next + i + 1) % from.length;
    return inbox;
  }
  return undefined;
}

/** Options of {@link createMemoryBroker}. */
export interface MemoryBrokerOptions {
  /**
   * Clock, and random numbers for jitter. With `platform`, a loop that publishes still lets timers and other calls run.
   */
  readonly system: Pick<System, "clock" | "random"> & {
    readonly platform?: Pick<Platform, "endOfTurn">;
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

/** A broker in this process. */
export interface MemoryBroker extends Broker {
  /** The latest messages that its subscribers could not handle. */
  readonly deadLetters: MemoryDeadLetters;
}

/**
 * Creates a broker in this process. Every subscription without a queue receives each message, and so does one member of
 * each queue in turn. A subscriber that has no room loses the message, which is logged. If none has room, `publish` rejects
 * with `resource_exhausted`. If a member of a queue cannot handle a message, or has not handled it when its subscription
 * ends, another member receives it.
 *
 * @example
 * ```ts
 * await using broker = createMemoryBroker({ system });
 * await broker.subscribe("user.created", async ({ message }) => console.log(message.id));
 * await broker.publish("user.created", { id: "1", header: {}, body: utf8("{}") }); // { id: "1", accepted: 1 }
 * ```
 */
export function createMemoryBroker(options: MemoryBrokerOptions): MemoryBroker {
  checkOptionNames(options, {
    names: ["system", "bus", "log", "policy", "maxMessage"],
    of: "createMemoryBroker",
    takesMore: true,
  });
  return new Memory(options);
}

class Memory implements MemoryBroker {
  readonly name = "memory";
  readonly can: BrokerAbilities = BROKER_ABILITIES.memory!;
  declare readonly read?: NonNullable<Broker["read"]>;
  readonly deadLetters: MemoryDeadLetters;
  readonly #options: MemoryBrokerOptions;
  readonly #policy: DeliveryPolicy;
  readonly #bus: MemoryBus;
  readonly #subscriptions = new Set<Subscription>();
  readonly #loop: FairLoop;
  /** In a test: has the subscriptions that need kept events. */
  readonly #keeper: Broker | undefined;
  /** The latest pause of the loop. Later messages wait for it, too, so that they keep their order. */
  #pause: Promise<void> | undefined;
  #open = true;
  #warned = false;

  constructor(options: MemoryBrokerOptions) {
    this.#loop = new FairLoop(options.system.platform);
    this.#options = options;
    this.#policy = deliveryPolicyOf(options.policy);
    this.#bus = options.bus ?? new MemoryBus();
    this.deadLetters = new MemoryDeadLetters({ clock: options.system.clock, log: options.log ?? SILENT });
    const { system, log } = options;
    if (!system.clock.virtual) scheduleOf(this.#bus).attach(system.clock);
    const { eventKeeping } = system as { readonly eventKeeping?: EventKeeping };
    if (eventKeeping === undefined) return;
    const events = KEPT.get(this.#bus) ?? eventKeeping.createEvents(system.clock);
    KEPT.set(this.#bus, events);
    const driver = eventKeeping.createDriver({
      events,
      publish: (topic, message) => this.#bus.publish(topic, message),
      deadLetters: this.deadLetters,
      clock: system.clock,
    });
    this.#keeper = createBroker(driver, { system, log });
    this.can = { ...this.can, replay: true, pause: true, list: true, purge: true, simulatesDurable: true };
    this.read = this.#keeper.read!;
  }

  #isKept(topic: string, queue: string | undefined): boolean {
    return this.#keeper !== undefined && KEPT.get(this.#bus)!.topic(topic).queue(queue) !== undefined;
  }

  async publish(
    topic: string,
    message: Message,
    options: PublishMessageOptions = {},
  ): Promise<Receipt> {
    checkTopicName(topic);
    options.signal?.throwIfAborted();
    this.#mustBeOpen("publish");
    if (message.body.length > (this.#options.maxMessage ?? Infinity) && !this.#warned) {
      this.#warned = true;
      this.#options.log?.warn("an event is over limits.maxMessage: only the memory broker takes it", {
        topic,
      });
    }
    this.#pause = this.#loop.next() ?? this.#pause;
    await this.#pause;
    const { at } = options;
    const { clock } = this.#options.system;
    if (at === undefined || at <= clock.wall()) {
      if (at !== undefined) scheduleOf(this.#bus).cancel(topic, message.id);
      return { id: message.id, accepted: this.#bus.publish(topic, message) };
    }
    scheduleOf(this.#bus).add(topic, message, { at, clock });
    return { id: message.id, accepted: 1 };
  }

  async cancel(topic: string, id: string): Promise<boolean> {
    checkTopicName(topic);
    this.#mustBeOpen("cancel");
    return await Promise.resolve(scheduleOf(this.#bus).cancel(topic, id));
  }

  scheduled(): Promise<readonly ScheduledState[]> {
    return Promise.resolve(scheduleOf(this.#bus).states);
  }

  async findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]> {
    const { soonestOf } = await importApart(
      () => import("../internal/scheduled.ts"),
      this.#options.system.clock,
    );
    return await soonestOf(scheduleOf(this.#bus).messages(), query);
  }

  deliverNow(topic: string, id: string): Promise<boolean> {
    return Promise.resolve(scheduleOf(this.#bus).deliverNow(topic, id, this.#options.system.clock));
  }

  queues(): Promise<readonly QueueState[]> {
    return Promise.resolve([...this.#bus.queues, ...KEPT.get(this.#bus)?.queues ?? []]);
  }

  /** A queue ends with its last member, unless it is kept. */
  deleteQueue(topic: string, queue: string): Promise<boolean> {
    if (this.#isKept(topic, queue)) return this.#keeper!.deleteQueue!(topic, queue);
    if (!this.#bus.queues.some((one) => one.topic === topic && one.queue === queue)) {
      return Promise.resolve(false);
    }
    const detail = `The queue "${queue}" of "${topic}" has members: stop them first`;
    return Promise.reject(new MuonError("failed_precondition", detail, { id: "muon.broker" }));
  }

  async controlQueue(topic: string, queue: string): Promise<QueueControl | undefined> {
    return await this.#keeper?.controlQueue?.(topic, queue);
  }

  async subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    const { queue, durable, from = "new" } = options;
    if (this.#keeper !== undefined && (durable || from !== "new" || this.#isKept(topic, queue))) {
      return await this.#keeper.subscribe(topic, handle, options);
    }
    checkSubscribe(this, { ...options, topic });
    this.#mustBeOpen("subscribe");
    const at: Place = { id: this.#bus.nextId(), topic, queue: options.queue };
    const inbox = new Inbox({
      id: at.id,
      topic,
      handle,
      subscribe: options,
      policy: this.#policy,
      system: this.#options.system,
      dead: this.deadLetters,
      log: this.#options.log ?? SILENT,
      pass: at.queue === undefined
        ? undefined
        : (message, { history }) => this.#bus.pass(message, { at, history }),
    });
    const leave = () => {
      this.#bus.remove(at);
      this.#subscriptions.delete(subscription);
    };
    const subscription: Subscription = {
      closed: inbox.closed,
      get backlog() {
        return inbox.backlog;
      },
      drain: (signal) => {
        this.#bus.remove(at);
        return inbox.drain(signal).finally(leave);
      },
      [Symbol.asyncDispose]: () => {
        leave();
        return inbox.close();
      },
    };
    await undefined;
    this.#bus.add(inbox, at);
    this.#subscriptions.add(subscription);
    return subscription;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#open && !this.#options.system.clock.virtual) scheduleOf(this.#bus).detach?.();
    this.#open = false;
    for (const subscription of [...this.#subscriptions]) await subscription[Symbol.asyncDispose]();
    await this.#keeper?.[Symbol.asyncDispose]();
  }

  #mustBeOpen(doing: string): void {
    if (this.#open) return;
    throw new MuonError("failed_precondition", `The memory broker is closed: ${doing} cannot be done`, {
      id: "muon.broker",
    });
  }
}

/** The plugin for `--broker memory`. All services of a process share one bus. */
export default definePlugin({
  kind: "broker",
  name: "memory",
  namespaces: true,
  takesAddress: false,
  create: ({ system, log, namespace, limits }) =>
    createMemoryBroker({
      system,
      log,
      maxMessage: limits.maxMessage,
      bus: sharedBy(system.clock, nameIn(namespace, "bus"), () => new MemoryBus()),
    }),
}) as Plugin<"broker", Record<never, never>>;
