/**
 * Publishes pages of events for a process that has external topics, and so several brokers. An outage of one broker
 * must not delay the events of the other brokers.
 *
 * Each broker has a {@link PagePublisher}, which gets that broker's part of a page. If a broker is slow, its part
 * continues in the background. If a broker fails, publishing to it pauses. In both cases the events of other brokers
 * continue, except events that must follow one of that broker's events because they have the same key. Those events
 * continue only when the broker counts as unreachable.
 *
 * @module
 */

import type { Broker, Routes } from "../../../runtime/broker/broker.ts";
import { normalizedServerName } from "../../../runtime/events/operator.ts";
import type { BatchOutcome, OutboxEntry, OverdueEntries, SkippedBrokers } from "../outbox_store.ts";
import { FAILURE_GRACE_PERIOD, RELAY_RETRY_PAUSE } from "./failing_topics.ts";
import { PagePublisher, type PagePublisherDependencies, type PageResult } from "./page_publisher.ts";
import { PUBLISH_TIMEOUT } from "./publications.ts";
import { BROKER_ORDER_TIMEOUT, BrokerSequencer } from "./broker_sequencer.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";

/** The state that a relay tracks for one broker. */
interface BrokerState {
  /** The broker, or `undefined` in the state for damaged entries, which have no event and so no broker. */
  readonly broker: Broker | undefined;
  readonly publisher: PagePublisher;
  /** The broker's part of a page, from the start of its publication until the relay has taken the result. */
  pagePart?: { readonly ended: Promise<void>; result?: PageResult } | undefined;
  /** The number of the broker's failures in a row; 0 while the broker accepts events. */
  failureCount: number;
  /** When the current series of failures began, on the monotonic clock. */
  failedAt: number;
  /**
   * Whether the broker has timed out, or has been failing for {@link FAILURE_GRACE_PERIOD}. Events of other brokers then no longer
   * wait for its events with the same key.
   */
  isAway: boolean;
  /** When the current retry pause ends, on the monotonic clock. */
  retryAt?: number | undefined;
  /**
   * For each lane: this broker's first entry that waits for an event in another lane, and when that wait began on the
   * monotonic clock.
   */
  readonly blocked: Map<string, { readonly position: string; readonly since: number }>;
}

/** The publishers of all brokers of a process. */
export class BrokerPublishers {
  readonly #routes: Routes;
  readonly #dependencies: PagePublisherDependencies;
  readonly #statesByBroker: ReadonlyMap<Broker | undefined, BrokerState>;
  readonly #wake: () => void;

  /** @param wake Called when a broker has finished its part of a page. */
  constructor(routes: Routes, dependencies: PagePublisherDependencies, wake: () => void) {
    this.#routes = routes;
    this.#dependencies = dependencies;
    this.#wake = wake;
    this.#statesByBroker = new Map([undefined, routes.own, ...routes.external].map((broker) => [
      broker,
      {
        broker,
        publisher: new PagePublisher(dependencies),
        failureCount: 0,
        failedAt: 0,
        isAway: false,
        blocked: new Map(),
      },
    ]));
  }

  /** The failing topics whose events are left out, while their broker accepts other topics. */
  get skippedTopics(): ReadonlySet<string> {
    return new Set(
      this.#includedBrokers.flatMap(({ publisher }) => [...publisher.failingTopics.skippedTopics]),
    );
  }

  /** The brokers whose events the next page must leave out, or `undefined` if no broker is left out. */
  get skippedBrokers(): SkippedBrokers | undefined {
    const includedBrokers = this.#includedBrokers;
    return includedBrokers.length === this.#statesByBroker.size
      ? undefined
      : this.#skipAllExcept(includedBrokers);
  }

  /** Whether all brokers can take new events: none is still publishing or in a retry pause. */
  get areReady(): boolean {
    return this.#statesByBroker.values().every(isReady);
  }

  /** Whether a page may have events that {@link BrokerPublishers.publishable} leaves out. */
  get holdsBack(): boolean {
    return !this.#includedBrokers.every(isReady);
  }

  /**
   * Whether some broker's part of a page is not settled yet. The relay must then keep its leases, or another process
   * would publish that part again.
   */
  get isPublishing(): boolean {
    return this.#statesByBroker.values().some(({ pagePart }) => pagePart !== undefined);
  }

  /**
   * The longest time that the relay may sleep, in ms. It is short during a publication, because no other process can
   * publish new events while this relay holds the leases.
   */
  get longestSleep(): number {
    const nextRetryAt = Math.min(...this.#statesByBroker.values().map(({ retryAt = Infinity }) => retryAt));
    const timeUntilRetry = Math.max(
      0,
      Math.ceil(nextRetryAt - this.#dependencies.context.system.clock.now()),
    );
    return Math.min(timeUntilRetry, this.isPublishing ? BROKER_ORDER_TIMEOUT : Infinity);
  }

  get #readyBrokers(): readonly BrokerState[] {
    return [...this.#statesByBroker.values()].filter(isReady);
  }

  /**
   * The brokers whose events a page includes. Events of a ready broker are read to publish them. Events of a slow or
   * paused broker are read to learn which keys must wait for them.
   */
  get #includedBrokers(): readonly BrokerState[] {
    return [...this.#statesByBroker.values()].filter((state) => isReady(state) || !state.isAway);
  }

  /**
   * Returns the entries of a page that may be published now. It leaves out the entries of brokers that are not ready,
   * and all later entries with the same key or topic.
   */
  publishable(entries: readonly OutboxEntry[]): readonly OutboxEntry[] {
    const heldKeys = new Set<string | undefined>();
    const heldTopics = new Set<string>();
    return entries.filter((entry) => {
      const { event } = entry;
      const followsHeldEntry = event !== undefined &&
        (heldKeys.has(event.key) || heldTopics.has(event.topic));
      if (!followsHeldEntry && isReady(this.#brokerStateOf(entry))) return true;
      if (event?.key !== undefined) heldKeys.add(event.key);
      if (event !== undefined) heldTopics.add(event.topic);
      return false;
    });
  }

  /**
   * Publishes entries. The result omits the entries of brokers that are slow or have failed, and may also omit all
   * later entries.
   */
  async publish(entries: readonly OutboxEntry[], mayContinue: () => boolean): Promise<PageResult> {
    const results: BatchOutcome[] = [];
    for (const section of this.#splitIntoSections(entries)) {
      const sectionResults = await this.#publishSection(section, mayContinue);
      results.push(...sectionResults);
      const doneCount = sectionResults.reduce(
        (sum, { published, postponed }) => sum + published.length + postponed.length,
        0,
      );
      if (doneCount < section.length || !mayContinue()) break;
    }
    const batchOutcome = {
      published: results.flatMap(({ published }) => published),
      refused: new Map(results.flatMap(({ refused }) => [...refused])),
      postponed: results.flatMap(({ postponed }) => postponed),
    };
    return { outcome: batchOutcome, mustWait: false };
  }

  /**
   * Splits a page into sections in which each event key belongs to only one broker. That preserves the order of each
   * key, although brokers may overtake each other within a section.
   */
  #splitIntoSections(entries: readonly OutboxEntry[]): readonly (readonly OutboxEntry[])[] {
    const sections: OutboxEntry[][] = [[]];
    const brokerOfKey = new Map<string | undefined, BrokerState>();
    for (const entry of entries) {
      const [key, state] = [entry.event?.key, this.#brokerStateOf(entry)];
      if ((brokerOfKey.get(key) ?? state) !== state) {
        sections.push([]);
        brokerOfKey.clear();
      }
      if (key !== undefined) brokerOfKey.set(key, state);
      sections.at(-1)!.push(entry);
    }
    return sections;
  }

  async #publishSection(
    entries: readonly OutboxEntry[],
    mayContinue: () => boolean,
  ): Promise<readonly BatchOutcome[]> {
    const { clock } = this.#dependencies.context.system;
    const indexesByEntry = new Map(entries.map((entry, index) => [entry, index]));
    const entriesByBroker = this.#groupByBroker(entries);
    const healthyBrokers = [...entriesByBroker].filter(([{ failureCount }]) => failureCount === 0);
    const sequencer = new BrokerSequencer(
      clock,
      healthyBrokers.map(([state, [first]]) => [state, indexesByEntry.get(first!)!]),
    );
    for (const [state, brokerEntries] of entriesByBroker) {
      const pendingPublish = state.publisher.publish(
        brokerEntries,
        mayContinue,
        (entry) => sequencer.wait(state, indexesByEntry.get(entry)!),
      );
      const whenEnded = pendingPublish.then((result) => {
        state.pagePart!.result = result;
        sequencer.finish(state);
        this.#wake();
      });
      state.pagePart = { ended: whenEnded };
      clock.track?.(whenEnded);
    }
    await sequencer.finished;
    return [...entriesByBroker.keys()].flatMap((state): BatchOutcome | never[] =>
      this.#takeResult(state) ?? []
    );
  }

  /**
   * Implements {@link PageOptions.findOverdue} for one lane. The earlier events are published by the relay of another
   * lane, so only the elapsed time can show that their broker may be unreachable. All waiting entries of one broker are
   * released together, and so keep their order.
   */
  findOverdue(lane: string, waiting: readonly OutboxEntry[]): readonly OverdueEntries[] {
    const now = this.#dependencies.context.system.clock.now();
    return [...this.#groupByBroker(waiting)].flatMap(([state, entries]): OverdueEntries | never[] => {
      const { position } = entries[0]!;
      if (state.blocked.get(lane)?.position !== position) state.blocked.set(lane, { position, since: now });
      const isOverdue = now - state.blocked.get(lane)!.since >= PUBLISH_TIMEOUT;
      return isOverdue ? { entries, skippedBrokers: this.#skipAllExcept([state]) } : [];
    });
  }

  /**
   * Settles the parts of pages that have finished in the background, and ends the retry pauses that have expired. Call
   * this before each read.
   */
  async update(settle: (outcome: BatchOutcome) => Promise<void>): Promise<void> {
    for (const state of this.#statesByBroker.values()) {
      const { pagePart, retryAt = Infinity, publisher: { failingTopics } } = state;
      if (pagePart?.result !== undefined) {
        await settle(pagePart.result.outcome);
        this.#takeResult(state);
      } else if (retryAt <= this.#dependencies.context.system.clock.now()) {
        state.retryAt = undefined;
        failingTopics.retry({ now: true });
      }
    }
    for (const { publisher } of this.#readyBrokers) publisher.failingTopics.retry();
  }

  /**
   * Forgets the failures of topics that have no events left, and pauses each broker whose topics are all skipped. Call
   * this when only events of skipped topics are waiting.
   */
  prune(): void {
    for (const state of this.#readyBrokers) {
      state.publisher.failingTopics.prune();
      if (state.publisher.failingTopics.isBrokerUnreachable) this.#pauseBroker(state);
      else this.#recordSuccess(state);
    }
  }

  /** Ends all retry pauses, so that each broker gets a last attempt before the outbox closes. */
  endPauses(): void {
    for (const state of this.#statesByBroker.values()) {
      if (state.retryAt !== undefined) state.retryAt = -Infinity;
    }
  }

  /**
   * Resolves when any broker has finished its part of a page. Call this only while
   * {@link BrokerPublishers.isPublishing} is true.
   */
  anyEnded(): Promise<void> {
    return Promise.race(
      [...this.#statesByBroker.values()].flatMap(({ pagePart }): Promise<void> | never[] =>
        pagePart?.ended ?? []
      ),
    );
  }

  #groupByBroker(entries: readonly OutboxEntry[]): ReadonlyMap<BrokerState, readonly OutboxEntry[]> {
    return Map.groupBy(entries, (entry) => this.#brokerStateOf(entry));
  }

  #brokerStateOf({ event }: OutboxEntry): BrokerState {
    const { own: ownBroker, find } = this.#routes;
    return this.#statesByBroker.get(event && (find(event.topic) ?? ownBroker))!;
  }

  #skipAllExcept(states: readonly BrokerState[]): SkippedBrokers {
    const { own: ownBroker, external, find, topicsOf } = this.#routes;
    const includedBrokers = new Set(states.map(({ broker }) => broker));
    const isInverted = !includedBrokers.has(ownBroker);
    return {
      has: (topic) => !includedBrokers.has(find(topic) ?? ownBroker),
      patterns: external.filter((broker) => includedBrokers.has(broker) === isInverted).flatMap(topicsOf),
      isInverted,
    };
  }

  #takeResult(state: BrokerState): BatchOutcome | undefined {
    const result = state.pagePart?.result;
    if (result === undefined) return undefined;
    state.pagePart = undefined;
    if (result.mustWait) this.#pauseBroker(state);
    else if (!state.publisher.failingTopics.isBrokerUnreachable) this.#recordSuccess(state);
    return result.outcome;
  }

  #pauseBroker(state: BrokerState): void {
    const { log, system: { clock } } = this.#dependencies.context;
    if (state.failureCount === 0) {
      state.failedAt = clock.now();
      log.warn("events wait in the outbox until they can be published", {
        broker: this.#brokerNameOf(state),
        error: state.publisher.lastError,
      });
    }
    state.isAway ||= state.publisher.lastError?.status === "deadline_exceeded" ||
      clock.now() - state.failedAt >= FAILURE_GRACE_PERIOD;
    const pause = backoff(RELAY_RETRY_PAUSE, ++state.failureCount);
    state.retryAt = clock.now() + pause;
    if (pause < RELAY_RETRY_PAUSE.longest) return;
    // Retry all brokers that stay unreachable at the same time. If their retries alternated, this relay could hold the
    // leases all the time, and block a process that can reach those brokers.
    for (const otherState of this.#statesByBroker.values()) {
      if (backoff(RELAY_RETRY_PAUSE, otherState.failureCount) === pause && otherState.retryAt !== undefined) {
        otherState.retryAt = state.retryAt;
      }
    }
  }

  #recordSuccess(state: BrokerState): void {
    if (state.failureCount === 0) return;
    state.failureCount = 0;
    state.isAway = false;
    this.#dependencies.context.log.info("the events of the outbox are published again", {
      broker: this.#brokerNameOf(state),
    });
  }

  #brokerNameOf({ broker }: BrokerState): string {
    const isOwn = broker === undefined || broker === this.#routes.own;
    return isOwn
      ? this.#dependencies.context.brokerName()
      : normalizedServerName(broker.name, broker.address);
  }
}

function isReady({ pagePart, retryAt }: BrokerState): boolean {
  return (pagePart ?? retryAt) === undefined;
}
