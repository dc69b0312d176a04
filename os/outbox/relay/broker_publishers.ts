/**
 * Publishes the pages of a process that has external topics, so that no broker waits for the outage of another broker.
 *
 * Each broker has a {@link PagePublisher}, which gets that broker's part of a page. If a broker is late, its part goes on in
 * the background. If it fails, it pauses. In both cases, the events of other brokers go on, except those that must follow
 * one of its events because of their keys. These go on only when the broker counts as away.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import type { Routes } from "../../../runtime/broker/routes.ts";
import { placeName } from "../../../runtime/events/broker_name.ts";
import type { OutboxEntry, Overdue, Relayed, SkippedBrokers } from "../outbox_store.ts";
import { GRACE, PAUSE } from "./failing_topics.ts";
import { PagePublisher, type PageResult, type PublisherParts } from "./page_publisher.ts";
import { PUBLISH_TIMEOUT } from "./publications.ts";
import { TURN_TIMEOUT, Turns } from "./turns.ts";

/** What a relay knows of one broker. */
interface BrokerState {
  /** `undefined` stands for the entries that are no events, and so have no broker. */
  readonly broker: Broker | undefined;
  readonly publisher: PagePublisher;
  /** Its part of a page, until the relay has taken the result. */
  part?: { readonly ended: Promise<void>; result?: PageResult } | undefined;
  /** Its last pause, in ms; 0 if it takes events. */
  pause: number;
  /** When its first pause in a row began, on the steady clock. */
  failedAt: number;
  /** Whether it has timed out, or has failed for {@link GRACE}. No key waits for its events then. */
  isAway: boolean;
  /** When its pause ends, on the steady clock. */
  retryAt?: number | undefined;
  /** For each lane, its first entry that waits for an event in another lane, and since when on the steady clock. */
  readonly blocked: Map<string, { readonly position: string; readonly since: number }>;
}

/** The publishers of all brokers of a process. */
export class BrokerPublishers {
  readonly #routes: Routes;
  readonly #parts: PublisherParts;
  readonly #states: ReadonlyMap<Broker | undefined, BrokerState>;
  readonly #wake: () => void;

  /** @param wake Is called when a part has ended. */
  constructor(routes: Routes, parts: PublisherParts, wake: () => void) {
    this.#routes = routes;
    this.#parts = parts;
    this.#wake = wake;
    this.#states = new Map([undefined, routes.own, ...routes.external].map((broker) => [
      broker,
      {
        broker,
        publisher: new PagePublisher(parts),
        pause: 0,
        failedAt: 0,
        isAway: false,
        blocked: new Map(),
      },
    ]));
  }

  /** The topics that wait, while their broker takes other topics. */
  get skip(): ReadonlySet<string> {
    return new Set(this.#listed.flatMap(({ publisher }) => [...publisher.failing.skip]));
  }

  /** The brokers whose events the next page must leave out; `undefined` if there is none. */
  get skipped(): SkippedBrokers | undefined {
    const listed = this.#listed;
    return listed.length === this.#states.size ? undefined : this.#allBut(listed);
  }

  /** Whether no broker is late or pauses. */
  get areReady(): boolean {
    return this.#states.values().every(isReady);
  }

  /** Whether a page may have events that {@link BrokerPublishers.publishable} leaves out. */
  get holdsBack(): boolean {
    return !this.#listed.every(isReady);
  }

  /** Whether a part is not settled yet. The relay must keep its leases, or another process would repeat that part. */
  get isPublishing(): boolean {
    return this.#states.values().some(({ part }) => part !== undefined);
  }

  /** How long the relay may sleep, in ms. While it keeps its leases, no other process can publish new events. */
  get longestSleep(): number {
    const next = Math.min(...this.#states.values().map(({ retryAt = Infinity }) => retryAt));
    const untilRetry = Math.max(0, Math.ceil(next - this.#parts.context.system.clock.now()));
    return Math.min(untilRetry, this.isPublishing ? TURN_TIMEOUT : Infinity);
  }

  get #ready(): readonly BrokerState[] {
    return [...this.#states.values()].filter(isReady);
  }

  /** The brokers whose events a page has: to publish them, or to learn which keys wait for them. */
  get #listed(): readonly BrokerState[] {
    return [...this.#states.values()].filter((state) => isReady(state) || !state.isAway);
  }

  /** Returns a page without the entries of brokers that are not ready, and without those that follow them in a key or topic. */
  publishable(entries: readonly OutboxEntry[]): readonly OutboxEntry[] {
    const keys = new Set<string | undefined>();
    const topics = new Set<string>();
    return entries.filter((entry) => {
      const { event } = entry;
      const follows = event !== undefined && (keys.has(event.key) || topics.has(event.topic));
      if (!follows && isReady(this.#stateOf(entry))) return true;
      if (event?.key !== undefined) keys.add(event.key);
      if (event !== undefined) topics.add(event.topic);
      return false;
    });
  }

  /** Publishes entries. The result lacks those of brokers that are late or have failed, and may lack the later entries. */
  async publish(entries: readonly OutboxEntry[], mayGoOn: () => boolean): Promise<PageResult> {
    const results: Relayed[] = [];
    for (const section of this.#sections(entries)) {
      const some = await this.#publishSection(section, mayGoOn);
      results.push(...some);
      const done = some.reduce(
        (sum, { published, postponed }) => sum + published.length + postponed.length,
        0,
      );
      if (done < section.length || !mayGoOn()) break;
    }
    const relayed = {
      published: results.flatMap(({ published }) => published),
      refused: new Map(results.flatMap(({ refused }) => [...refused])),
      postponed: results.flatMap(({ postponed }) => postponed),
    };
    return { relayed, mustWait: false };
  }

  /** Cuts a page wherever a key changes its broker, because within a section the brokers may pass each other. */
  #sections(entries: readonly OutboxEntry[]): readonly (readonly OutboxEntry[])[] {
    const sections: OutboxEntry[][] = [[]];
    const brokerOfKey = new Map<string | undefined, BrokerState>();
    for (const entry of entries) {
      const [key, state] = [entry.event?.key, this.#stateOf(entry)];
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
    mayGoOn: () => boolean,
  ): Promise<readonly Relayed[]> {
    const { clock } = this.#parts.context.system;
    const indexes = new Map(entries.map((entry, index) => [entry, index]));
    const byBroker = this.#byBroker(entries);
    const working = [...byBroker].filter(([{ pause }]) => pause === 0);
    const turns = new Turns(clock, working.map(([state, [first]]) => [state, indexes.get(first!)!]));
    for (const [state, some] of byBroker) {
      const publishing = state.publisher.publish(
        some,
        mayGoOn,
        (entry) => turns.wait(state, indexes.get(entry)!),
      );
      const ended = publishing.then((result) => {
        state.part!.result = result;
        turns.leave(state);
        this.#wake();
      });
      state.part = { ended };
      clock.track?.(ended);
    }
    await turns.over;
    return [...byBroker.keys()].flatMap((state) => this.#takeResult(state) ?? []);
  }

  /**
   * As `findOverdue` of a read. The relay of another lane publishes the earlier events, so only time tells that their broker
   * may be away. All entries of a broker pass together, and so keep their order.
   */
  findOverdue(lane: string, waiting: readonly OutboxEntry[]): readonly Overdue[] {
    const now = this.#parts.context.system.clock.now();
    return [...this.#byBroker(waiting)].flatMap(([state, entries]) => {
      const { position } = entries[0]!;
      if (state.blocked.get(lane)?.position !== position) state.blocked.set(lane, { position, since: now });
      const isOverdue = now - state.blocked.get(lane)!.since >= PUBLISH_TIMEOUT;
      return isOverdue ? { entries, skippedBrokers: this.#allBut([state]) } : [];
    });
  }

  /** Settles the parts that have ended in the background, and ends the pauses that are over. Call it before a read. */
  async update(settle: (relayed: Relayed) => Promise<void>): Promise<void> {
    for (const state of this.#states.values()) {
      const { part, retryAt = Infinity, publisher: { failing } } = state;
      if (part?.result !== undefined) {
        await settle(part.result.relayed);
        this.#takeResult(state);
      } else if (retryAt <= this.#parts.context.system.clock.now()) {
        state.retryAt = undefined;
        failing.retry({ now: true });
      }
    }
    for (const { publisher } of this.#ready) publisher.failing.retry();
  }

  /** Call it if no event waits but skipped ones. A broker pauses if all its topics are skipped. */
  prune(): void {
    for (const state of this.#ready) {
      state.publisher.failing.prune();
      if (state.publisher.failing.brokerIsAway) this.#pause(state);
      else this.#worked(state);
    }
  }

  /** Ends all pauses, for a last try before the outbox closes. */
  endPauses(): void {
    for (const state of this.#states.values()) if (state.retryAt !== undefined) state.retryAt = -Infinity;
  }

  /** Resolves when a part has ended. Call it only while {@link BrokerPublishers.isPublishing}. */
  anyEnded(): Promise<void> {
    return Promise.race([...this.#states.values()].flatMap(({ part }) => part?.ended ?? []));
  }

  #byBroker(entries: readonly OutboxEntry[]): ReadonlyMap<BrokerState, readonly OutboxEntry[]> {
    return Map.groupBy(entries, (entry) => this.#stateOf(entry));
  }

  #stateOf({ event }: OutboxEntry): BrokerState {
    const { own, find } = this.#routes;
    return this.#states.get(event && (find(event.topic) ?? own))!;
  }

  #allBut(states: readonly BrokerState[]): SkippedBrokers {
    const { own, external, find, topicsOf } = this.#routes;
    const kept = new Set(states.map(({ broker }) => broker));
    const isInverted = !kept.has(own);
    return {
      has: (topic) => !kept.has(find(topic) ?? own),
      patterns: external.filter((broker) => kept.has(broker) === isInverted).flatMap(topicsOf),
      isInverted,
    };
  }

  #takeResult(state: BrokerState): Relayed | undefined {
    const result = state.part?.result;
    if (result === undefined) return undefined;
    state.part = undefined;
    if (result.mustWait) this.#pause(state);
    else if (!state.publisher.failing.brokerIsAway) this.#worked(state);
    return result.relayed;
  }

  #pause(state: BrokerState): void {
    const { log, system: { clock } } = this.#parts.context;
    if (state.pause === 0) {
      state.failedAt = clock.now();
      log.warn("events wait in the outbox until they can be published", {
        broker: this.#nameOf(state),
        error: state.publisher.failure,
      });
    }
    state.isAway ||= state.publisher.failure?.status === "deadline_exceeded" ||
      clock.now() - state.failedAt >= GRACE;
    state.pause = Math.min(2 * state.pause || PAUSE.first, PAUSE.longest);
    state.retryAt = clock.now() + state.pause;
    if (state.pause < PAUSE.longest) return;
    // Brokers that stay away are tried together. Taking turns, they could keep the leases from a process that reaches them.
    for (const other of this.#states.values()) {
      if (other.pause === PAUSE.longest && other.retryAt !== undefined) other.retryAt = state.retryAt;
    }
  }

  #worked(state: BrokerState): void {
    if (state.pause === 0) return;
    state.pause = 0;
    state.isAway = false;
    this.#parts.context.log.info("the events of the outbox are published again", {
      broker: this.#nameOf(state),
    });
  }

  #nameOf({ broker }: BrokerState): string {
    const isOwn = broker === undefined || broker === this.#routes.own;
    return isOwn ? this.#parts.context.brokerName() : placeName(broker.name, broker.address);
  }
}

function isReady({ part, retryAt }: BrokerState): boolean {
  return (part ?? retryAt) === undefined;
}
