/**
 * The events that wait in queues and outboxes, for `/metrics` and `Debug.Backlog`.
 *
 * @module
 */

import type { Broker, QueueState, ScheduledState } from "../broker/broker.ts";
import { brokerOf } from "../broker/routes.ts";
import type { NodeBacklog, OutboxState } from "../model/event.ts";
import type { Clock } from "../system/clock.ts";
import { gauge, type Labels } from "../util/metrics_text.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { outboxes } from "../events/outboxes.ts";
import { deadlineIn, until } from "../mesh/phases.ts";
import type { Subscriptions } from "./subscriptions.ts";

/** How long a scrape waits for a count, in ms. */
const PATIENCE = 1_000;
/** A count is used for at least this long, in ms, and for so many times as long as it took. */
const FRESH = { least: 1_000, times: 20, most: 600_000 };
/** When a count that has not ended is begun again, in ms. */
const ABANDONED = 60_000;

/** A count that may be expensive, or never end. However often it is asked for, it takes a small share of the time. */
export class Count<T> {
  readonly #clock: Clock;
  readonly #read: () => Promise<T>;
  #last: T | undefined;
  #isCounting = false;
  #reading: { readonly done: Promise<void>; readonly began: number; stale: number } | undefined;

  constructor(clock: Clock, read: () => Promise<T>) {
    this.#clock = clock;
    this.#read = read;
  }

  /** Returns the latest result, within a second; `undefined` if the last count has failed or was abandoned. */
  async get(): Promise<T | undefined> {
    const clock = this.#clock;
    if (this.#reading === undefined || this.#reading.stale <= clock.now()) this.#begin();
    const { done, began } = this.#reading!;
    using deadline = deadlineIn(clock, Math.max(0, began + PATIENCE - clock.now()));
    await until(deadline.signal, done).catch(() => {});
    return this.#last;
  }

  #begin(): void {
    const began = this.#clock.now();
    if (this.#isCounting) this.#last = undefined;
    this.#isCounting = true;
    const ended = (result: T | undefined): void => {
      if (this.#reading !== reading) return;
      const now = this.#clock.now();
      const costs = result === undefined ? 0 : Math.min(FRESH.most, FRESH.times * (now - began));
      this.#isCounting = false;
      this.#last = result;
      reading.stale = now + Math.max(FRESH.least, costs);
    };
    const reading = this.#reading = {
      began,
      stale: began + ABANDONED,
      done: this.#read().then(ended, () => ended(undefined)),
    };
  }
}

type Stored = { readonly queues: readonly QueueState[]; readonly scheduled: readonly ScheduledState[] };

/** The backlogs that a process knows of. */
export class Backlog {
  readonly #clock: Clock;
  readonly #mesh: MeshCore;
  readonly #subscriptions: Subscriptions;
  readonly #stored: Count<Stored>;
  readonly #outboxes: Count<readonly OutboxState[]>;

  constructor(
    parts: { readonly clock: Clock; readonly mesh: MeshCore; readonly subscriptions: Subscriptions },
  ) {
    const { clock, mesh } = parts;
    this.#clock = clock;
    this.#mesh = mesh;
    this.#subscriptions = parts.subscriptions;
    this.#stored = new Count(clock, () => storedIn(this.#brokers));
    this.#outboxes = new Count(clock, async () => await mesh.use(outboxes).states());
  }

  /** Returns what only this process can tell: the events in its memory, and in the outboxes that it has open. */
  async own(): Promise<NodeBacklog> {
    const queues = this.#subscriptions.backlogs;
    if (!this.#hasOutboxes) return { queues, outboxes: [] };
    const late: OutboxState = { name: "outbox", lanes: [], refused: 0, problem: "it is not counted yet" };
    return { queues, outboxes: await this.#outboxes.get() ?? [late] };
  }

  /** Why outboxes have published nothing for a while, by their names. */
  get stalled(): Readonly<Record<string, string>> {
    return Object.fromEntries(
      this.#relays.flatMap(([name, reason]) => reason === undefined ? [] : [[name, reason]]),
    );
  }

  /** Returns the metrics. Of a broker's queues, it has those of the topics that this process subscribes or publishes to. */
  async metrics(): Promise<string> {
    const topics = this.#topics;
    const asks = this.#brokers.some((broker) =>
      broker.queues !== undefined || broker.scheduled !== undefined
    );
    const [stored, own] = await Promise.all([asks ? this.#stored.get() : undefined, this.own()]);
    const used = <T extends { readonly topic: string }>(all: readonly T[] = []) =>
      all.filter(({ topic }) => topics.has(topic));
    const inMemory = own.queues.filter(({ topic }) =>
      brokerOf(this.#mesh.broker, topic).queues === undefined
    );
    const queues = [...inMemory, ...used(stored?.queues)];
    const now = this.#clock.wall();
    const ageOf = (time: number | undefined) => Math.max(0, Math.round(now - (time ?? now))) / 1_000;
    const ofQueues = family(queues, ({ topic, queue }) => ({ topic, queue }));
    const readable = own.outboxes.filter(({ problem }) => problem === undefined);
    // The URL of a store is not for everyone, so all stores count as one.
    const byName = [...Map.groupBy(readable, ({ name }) => name)].map(([name, all]) => (
      { name, lanes: all.flatMap(({ lanes }) => lanes), refused: sum(all, ({ refused }) => refused) }
    ));
    const ofOutboxes = family(byName, ({ name }) => ({ outbox: name }));
    const sources = [
      ...asks ? [{ source: "broker", up: stored !== undefined }] : [],
      ...own.outboxes.length > 0 ? [{ source: "outbox", up: readable.length === own.outboxes.length }] : [],
    ];
    return [
      ofQueues("muon_queue_waiting_events", "Events that a queue has not handled.", ({ waiting }) => waiting),
      ofQueues(
        "muon_queue_oldest_event_age_seconds",
        "Age of the oldest of them.",
        ({ oldest }) => ageOf(oldest),
      ),
      ofQueues("muon_queue_members", "Subscriptions that receive from a queue.", ({ members }) => members),
      family(used(stored?.scheduled), ({ topic }) => ({ topic }))(
        "muon_scheduled_events",
        "Events that the broker keeps for later.",
        ({ count }) => count,
      ),
      ofOutboxes(
        "muon_outbox_waiting_events",
        "Events in an outbox that are due.",
        ({ lanes }) => sum(lanes, ({ waiting }) => waiting),
      ),
      ofOutboxes(
        "muon_outbox_oldest_event_age_seconds",
        "For how long the oldest of them has been due.",
        ({ lanes }) => Math.max(0, ...lanes.flatMap(({ oldest, next }) => [ageOf(oldest), ageOf(next)])),
      ),
      ofOutboxes(
        "muon_outbox_scheduled_events",
        "Events that an outbox keeps for later.",
        ({ lanes }) => sum(lanes, ({ scheduled }) => scheduled),
      ),
      ofOutboxes(
        "muon_outbox_refused_events",
        "Events in an outbox that cannot be published.",
        ({ refused }) => refused,
      ),
      family(this.#relays, ([name]) => ({ outbox: name }))(
        "muon_relay_stalled",
        "1 if this process has long been unable to publish the events of an outbox.",
        ([, reason]) => Number(reason !== undefined),
      ),
      family(sources, ({ source }) => ({ source }))(
        "muon_backlog_readable",
        "1 if the waiting events could be counted.",
        ({ up }) => Number(up),
      ),
    ].join("");
  }

  /** The topics that this process subscribes or publishes to. */
  get #topics(): ReadonlySet<string> {
    const subscribed = this.#subscriptions.stats.map(({ labels }) => labels);
    return new Set([...subscribed, ...this.#mesh.traffic.published].map(({ topic }) => topic));
  }

  /** The brokers of those topics. Asking another broker would open it. */
  get #brokers(): readonly Broker[] {
    return [...new Set(Array.from(this.#topics, (topic) => brokerOf(this.#mesh.broker, topic)))];
  }

  get #relays(): readonly (readonly [name: string, stalled: string | undefined])[] {
    return this.#hasOutboxes ? [...this.#mesh.use(outboxes).relays] : [];
  }

  get #hasOutboxes(): boolean {
    return this.#mesh.resources.opened.includes(outboxes);
  }
}

async function storedIn(brokers: readonly Broker[]): Promise<Stored> {
  const all = await Promise.all(
    brokers.map((broker) => Promise.all([broker.queues?.(), broker.scheduled?.()])),
  );
  return {
    queues: all.flatMap(([queues = []]) => queues),
    scheduled: all.flatMap(([, scheduled = []]) => scheduled),
  };
}

/** Returns a function that writes a gauge with a value for each row. */
function family<T>(
  rows: readonly T[],
  labelsOf: (row: T) => Labels,
): (name: string, help: string, valueOf: (row: T) => number) => string {
  return (name, help, valueOf) =>
    gauge({ name, help }, rows.map((row) => ({ labels: labelsOf(row), value: valueOf(row) })));
}

function sum<T>(rows: readonly T[], valueOf: (row: T) => number): number {
  return rows.reduce((total, row) => total + valueOf(row), 0);
}
