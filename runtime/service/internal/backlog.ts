/**
 * Counts the events that wait in queues and outboxes, for `/metrics` and `Debug.Backlog`.
 *
 * @module
 */

import type { Broker, QueueState, ScheduledState } from "../../broker/broker.ts";
import { brokerOf } from "../../broker/routes.ts";
import type { NodeBacklog, OutboxState } from "../../base/model/event.ts";
import type { Clock } from "../../base/system/clock.ts";
import { gauge, type Labels } from "../../base/util/metrics_text.ts";
import type { MeshCore } from "../../mesh/mesh_core.ts";
import { outboxes } from "../../events/outboxes.ts";
import { deadlineIn, until } from "../../base/system/phases.ts";
import type { Subscriptions } from "./subscriptions.ts";

/** How long a scrape of the metrics waits for a count, in ms. */
const COUNT_TIMEOUT = 1_000;
/**
 * How long a count is cached: `times` multiplied by the time that counting took, but at least `least` ms and at most
 * `most` ms.
 */
const COUNT_CACHE_TIME = { least: 1_000, times: 20, most: 600_000 };
/** The time after which an unfinished count is abandoned and started again, in ms. */
const ABANDON_COUNT_AFTER = 60_000;

/**
 * Caches the result of a count that may be expensive, or may never end. However often the result is requested, counting
 * takes only a small share of the time.
 */
export class CachedCount<T> {
  readonly #clock: Clock;
  readonly #readCount: () => Promise<T>;
  #lastResult: T | undefined;
  #isCounting = false;
  #currentCount: { readonly done: Promise<void>; readonly began: number; stale: number } | undefined;

  constructor(clock: Clock, read: () => Promise<T>) {
    this.#clock = clock;
    this.#readCount = read;
  }

  /**
   * Returns the latest result, after waiting at most a second. Returns `undefined` if the last count has failed or was
   * abandoned.
   */
  async get(): Promise<T | undefined> {
    const clock = this.#clock;
    if (this.#currentCount === undefined || this.#currentCount.stale <= clock.now()) this.#beginCount();
    const { done, began } = this.#currentCount!;
    using deadline = deadlineIn(clock, Math.max(0, began + COUNT_TIMEOUT - clock.now()));
    await until(deadline.signal, done).catch(() => {});
    return this.#lastResult;
  }

  #beginCount(): void {
    const beganAt = this.#clock.now();
    if (this.#isCounting) this.#lastResult = undefined;
    this.#isCounting = true;
    const onEnd = (result: T | undefined): void => {
      if (this.#currentCount !== count) return;
      const now = this.#clock.now();
      const cacheDuration = result === undefined
        ? 0
        : Math.min(COUNT_CACHE_TIME.most, COUNT_CACHE_TIME.times * (now - beganAt));
      this.#isCounting = false;
      this.#lastResult = result;
      count.stale = now + Math.max(COUNT_CACHE_TIME.least, cacheDuration);
    };
    const count = this.#currentCount = {
      began: beganAt,
      stale: beganAt + ABANDON_COUNT_AFTER,
      done: this.#readCount().then(onEnd, () => onEnd(undefined)),
    };
  }
}

type BrokerBacklog = {
  readonly queues: readonly QueueState[];
  readonly scheduled: readonly ScheduledState[];
};

/** The backlogs that a process knows of. */
export class Backlog {
  readonly #clock: Clock;
  readonly #mesh: MeshCore;
  readonly #subscriptions: Subscriptions;
  readonly #brokerBacklog: CachedCount<BrokerBacklog>;
  readonly #outboxStates: CachedCount<readonly OutboxState[]>;

  constructor(
    dependencies: { readonly clock: Clock; readonly mesh: MeshCore; readonly subscriptions: Subscriptions },
  ) {
    const { clock, mesh } = dependencies;
    this.#clock = clock;
    this.#mesh = mesh;
    this.#subscriptions = dependencies.subscriptions;
    this.#brokerBacklog = new CachedCount(clock, () => readBrokerBacklog(this.#brokers));
    this.#outboxStates = new CachedCount(clock, async () => await mesh.use(outboxes).states());
  }

  /**
   * Returns the backlog that only this process can report: the events in its memory, and in the outboxes that it has
   * open.
   */
  async own(): Promise<NodeBacklog> {
    const queues = this.#subscriptions.backlogs;
    if (!this.#hasOutboxes) return { queues, outboxes: [] };
    const notCountedYet: OutboxState = {
      name: "outbox",
      lanes: [],
      refused: 0,
      problem: "it is not counted yet",
    };
    return { queues, outboxes: await this.#outboxStates.get() ?? [notCountedYet] };
  }

  /** The outboxes that have been unable to publish for a while, each with the reason. */
  get stalled(): Readonly<Record<string, string>> {
    return Object.fromEntries(
      this.#relayStates.flatMap(([name, reason]) => reason === undefined ? [] : [[name, reason]]),
    );
  }

  /** Returns the backlog metrics. They cover only the queues of topics that this process subscribes or publishes to. */
  async metrics(): Promise<string> {
    const topics = this.#topics;
    const canQueryBroker = this.#brokers.some((broker) =>
      broker.queues !== undefined || broker.scheduled !== undefined
    );
    const [brokerBacklog, localBacklog] = await Promise.all([
      canQueryBroker ? this.#brokerBacklog.get() : undefined,
      this.own(),
    ]);
    const ofUsedTopics = <T extends { readonly topic: string }>(all: readonly T[] = []) =>
      all.filter(({ topic }) => topics.has(topic));
    const inMemoryQueues = localBacklog.queues.filter(({ topic }) =>
      brokerOf(this.#mesh.broker, topic).queues === undefined
    );
    const queues = [...inMemoryQueues, ...ofUsedTopics(brokerBacklog?.queues)];
    const now = this.#clock.wall();
    const ageOf = (time: number | undefined) => Math.max(0, Math.round(now - (time ?? now))) / 1_000;
    const writeQueueGauge = gaugeWriter(queues, ({ topic, queue }) => ({ topic, queue }));
    const readableOutboxes = localBacklog.outboxes.filter(({ problem }) => problem === undefined);
    // Merge the outboxes of all stores under one name, because the URL of a store must not be shown to everyone who
    // reads the metrics.
    const byName = [...Map.groupBy(readableOutboxes, ({ name }) => name)].map(([name, all]) => (
      { name, lanes: all.flatMap(({ lanes }) => lanes), refused: sum(all, ({ refused }) => refused) }
    ));
    const writeOutboxGauge = gaugeWriter(byName, ({ name }) => ({ outbox: name }));
    const sourceStatuses = [
      ...canQueryBroker ? [{ source: "broker", up: brokerBacklog !== undefined }] : [],
      ...localBacklog.outboxes.length > 0
        ? [{ source: "outbox", up: readableOutboxes.length === localBacklog.outboxes.length }]
        : [],
    ];
    return [
      writeQueueGauge(
        "muon_queue_waiting_events",
        "Events that a queue has not handled.",
        ({ waiting }) => waiting,
      ),
      writeQueueGauge(
        "muon_queue_oldest_event_age_seconds",
        "For how long the oldest of them has been due.",
        ({ oldest }) => ageOf(oldest),
      ),
      writeQueueGauge(
        "muon_queue_age_known",
        "1 if the broker can tell that age.",
        ({ topic }) => Number(!brokerOf(this.#mesh.broker, topic).can.ageless),
      ),
      writeQueueGauge(
        "muon_queue_paused",
        "1 if an operator has paused a queue.",
        ({ paused }) => Number(paused === true),
      ),
      writeQueueGauge(
        "muon_queue_members",
        "Subscriptions that receive from a queue.",
        ({ members }) => members,
      ),
      gaugeWriter(ofUsedTopics(brokerBacklog?.scheduled), ({ topic }) => ({ topic }))(
        "muon_scheduled_events",
        "Events that the broker keeps for later.",
        ({ count }) => count,
      ),
      writeOutboxGauge(
        "muon_outbox_waiting_events",
        "Events in an outbox that are due.",
        ({ lanes }) => sum(lanes, ({ waiting }) => waiting),
      ),
      writeOutboxGauge(
        "muon_outbox_oldest_event_age_seconds",
        "For how long the oldest of them has been due.",
        ({ lanes }) => Math.max(0, ...lanes.flatMap(({ oldest, next }) => [ageOf(oldest), ageOf(next)])),
      ),
      writeOutboxGauge(
        "muon_outbox_scheduled_events",
        "Events that an outbox keeps for later.",
        ({ lanes }) => sum(lanes, ({ scheduled }) => scheduled),
      ),
      writeOutboxGauge(
        "muon_outbox_refused_events",
        "Events in an outbox that cannot be published.",
        ({ refused }) => refused,
      ),
      gaugeWriter(this.#relayStates, ([name]) => ({ outbox: name }))(
        "muon_relay_stalled",
        "1 if this process has long been unable to publish the events of an outbox.",
        ([, reason]) => Number(reason !== undefined),
      ),
      gaugeWriter(sourceStatuses, ({ source }) => ({ source }))(
        "muon_backlog_readable",
        "1 if the waiting events could be counted.",
        ({ up }) => Number(up),
      ),
    ].join("");
  }

  /** The topics that this process subscribes or publishes to. */
  get #topics(): ReadonlySet<string> {
    const subscriptionLabels = this.#subscriptions.stats.map(({ labels }) => labels);
    return new Set([...subscriptionLabels, ...this.#mesh.traffic.published].map(({ topic }) => topic));
  }

  /**
   * The brokers of the topics that this process uses. Other brokers are left out, because querying a broker would open
   * a connection to it.
   */
  get #brokers(): readonly Broker[] {
    return [...new Set(Array.from(this.#topics, (topic) => brokerOf(this.#mesh.broker, topic)))];
  }

  get #relayStates(): readonly (readonly [name: string, stalled: string | undefined])[] {
    return this.#hasOutboxes ? [...this.#mesh.use(outboxes).stallReasonsByOutbox] : [];
  }

  get #hasOutboxes(): boolean {
    return this.#mesh.resources.opened.includes(outboxes);
  }
}

async function readBrokerBacklog(brokers: readonly Broker[]): Promise<BrokerBacklog> {
  const backlogsOfBrokers = await Promise.all(
    brokers.map((broker) => Promise.all([broker.queues?.(), broker.scheduled?.()])),
  );
  return {
    queues: backlogsOfBrokers.flatMap(([queues = []]) => queues),
    scheduled: backlogsOfBrokers.flatMap(([, scheduled = []]) => scheduled),
  };
}

/** Returns a function that writes a gauge with a value for each row. */
function gaugeWriter<T>(
  rows: readonly T[],
  labelsOf: (row: T) => Labels,
): (name: string, help: string, valueOf: (row: T) => number) => string {
  return (name, help, valueOf) =>
    gauge({ name, help }, rows.map((row) => ({ labels: labelsOf(row), value: valueOf(row) })));
}

function sum<T>(rows: readonly T[], valueOf: (row: T) => number): number {
  return rows.reduce((total, row) => total + valueOf(row), 0);
}
