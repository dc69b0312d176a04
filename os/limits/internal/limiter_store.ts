/**
 * Reads and writes the store entries of shared limits.
 *
 * | key                         | holds                                                |
 * | --------------------------- | ---------------------------------------------------- |
 * | `muon.limits/GATE`          | the limiter state of one key, as JSON                |
 * | `muon.limits/GATE/EVENT`    | the time slot that the event has booked              |
 * | `muon.limits/waiting/EVENT` | the limiter at which a postponed event waits (JSON)  |
 *
 * Besides the limiter state, each delivery of an event reads up to two entries: the time slot that the event has
 * booked, and the record of the limiter at which it waits.
 *
 * @module
 */

import type { BuiltInResource, Resource, ResourceContext } from "../../../runtime/base/model/resource.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { type Store, stores } from "../../kv/stores.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import { type KvEntry, type KvStep, MAX_TTL } from "../../store/kv.ts";
import { limiterIdleTimeOf, type LimiterState, newLimiterState } from "./admission.ts";

const LIMITS_BUCKET = "muon.limits";
/**
 * How long a limiter state (`gate`) and a booking stay in the store after they are no longer needed, in ms. The margin
 * allows for late events, and for clocks that differ between nodes.
 */
export const LIMIT_ENTRY_TTL_MARGIN = { gate: 10_000, booking: 600_000 } as const;

/**
 * The stored record of the limiter at which an event waits. It is used when the event is redelivered early for a
 * recheck.
 */
export interface EventWaitRecord {
  /** Identifies the limit within the subscription. */
  readonly limit: string;
  /**
   * The name of the limiter state. It is stored because finding it again would require a call of the program's `by`
   * function.
   */
  readonly gate: string;
  /** Until when the event is expected to wait, in ms since the epoch. */
  readonly until: number;
}

/**
 * The entries to write together with a limiter state, by name. Each value is a booked time slot, a {@link EventWaitRecord}, or
 * `undefined` to delete the entry.
 */
type Bookings = Map<string, number | EventWaitRecord | undefined>;

/** A function that changes a limiter state in place. It runs again if another node has written first. */
type LimiterChange<T> = (limiter: LimiterState, now: number, bookings: Bookings) => T;

/** Changes of one limiter state that share a read and a commit. */
interface ChangeBatch {
  readonly changes: LimiterChange<unknown>[];
  readonly results: Promise<unknown[]>;
}

/** Gives a process access to the limiter states and booked time slots in its store. */
export class LimiterStore {
  readonly store: Store;
  readonly system: System;
  readonly #log: Logger;
  /** The batches that have not read their limiter state yet, and so still accept changes, by the state's name. */
  readonly #openBatches = new Map<string, ChangeBatch>();
  #failingSince: number | undefined;

  constructor({ use, system, log }: ResourceContext) {
    this.store = use(stores).of(LIMITS_BUCKET);
    this.system = system;
    this.#log = log;
  }

  /** For how long the store has been failing, in ms. */
  get outageDuration(): number {
    return this.#failingSince === undefined ? 0 : this.system.clock.now() - this.#failingSince;
  }

  /**
   * Applies a change to a limiter state, in one batch with the other pending changes of that state. Batching keeps the
   * store's latency from limiting the throughput of a busy key.
   */
  async change<T>(name: string, change: LimiterChange<T>): Promise<T> {
    const batch = this.#openBatches.get(name) ?? this.#beginBatch(name);
    const index = batch.changes.push(change) - 1;
    return (await batch.results)[index] as T;
  }

  /** Returns the time slot that an event has booked, or `undefined` if there is no such booking. */
  async booked(name: string): Promise<number | undefined> {
    const entry = await this.#get(name);
    return entry && Number(text(entry.value));
  }

  /** Returns the record of the limiter at which an event waits, or `undefined` if none is stored. */
  async getWaitRecord(name: string): Promise<EventWaitRecord | undefined> {
    const entry = await this.#get(name);
    return entry && JSON.parse(text(entry.value));
  }

  #beginBatch(name: string): ChangeBatch {
    const changes: LimiterChange<unknown>[] = [];
    const closeBatch = (): void => {
      if (this.#openBatches.get(name)?.changes === changes) this.#openBatches.delete(name);
    };
    const results = this.store.keyMutexes.run(storeKeyOf(name), async () => {
      const entry = await this.#get(name).finally(closeBatch);
      const jsonBefore = entry && text(entry.value);
      const limiter: LimiterState = jsonBefore === undefined ? newLimiterState() : JSON.parse(jsonBefore);
      const now = Math.floor(this.system.clock.wall());
      const bookings: Bookings = new Map();
      const outcomes = changes.map((change) => change(limiter, now, bookings));
      const jsonAfter = JSON.stringify(limiter);
      if (jsonAfter === jsonBefore && bookings.size === 0) return outcomes;
      const ttl = this.#ttlUntil(limiterIdleTimeOf(limiter), LIMIT_ENTRY_TTL_MARGIN.gate);
      const steps = [
        { key: storeKeyOf(name), value: utf8(jsonAfter), revision: entry?.revision ?? 0, ttl },
        ...Array.from(bookings, ([booking, entry]) => this.#bookingStep(booking, entry)),
      ];
      return await this.#commitSteps(steps) ? outcomes : CONFLICT;
    });
    const batch = { changes, results };
    this.#openBatches.set(name, batch);
    return batch;
  }

  #ttlUntil(time: number, margin: number): number {
    return Math.min(MAX_TTL, Math.max(0, Math.ceil(time - this.system.clock.wall())) + margin);
  }

  #get(name: string): Promise<KvEntry | undefined> {
    return this.store.use(
      (kv, options) => kv.get(storeKeyOf(name), options),
      undefined,
      `get ${LIMITS_BUCKET}`,
    );
  }

  #bookingStep(name: string, entry: number | EventWaitRecord | undefined): KvStep {
    if (entry === undefined) return { key: storeKeyOf(name), value: null };
    const ttl = this.#ttlUntil(
      typeof entry === "number" ? entry : entry.until,
      LIMIT_ENTRY_TTL_MARGIN.booking,
    );
    return { key: storeKeyOf(name), value: utf8(JSON.stringify(entry)), ttl };
  }

  /**
   * Commits the steps, and returns `false` after a conflict. Bookings that do not fit into the commit of their limiter
   * state follow in further commits. Losing a booking is harmless: its event books again.
   */
  async #commitSteps(steps: KvStep[]): Promise<boolean> {
    while (steps.length > 0) {
      const revision = await this.store.use((kv, options) =>
        kv.commit(steps.splice(0, kv.can.steps), options)
      );
      if (revision === undefined) return false;
    }
    if (this.#failingSince !== undefined) this.#log.info("shared limits are counted again");
    this.#failingSince = undefined;
    return true;
  }

  /** Records that a store operation has failed. Only the first failure of an outage is logged. */
  recordFailure(error: unknown): void {
    if (this.#failingSince !== undefined) return;
    this.#failingSince = this.system.clock.now();
    this.#log.error("shared limits cannot be counted: their calls fail, and their events wait", { error });
  }
}

function storeKeyOf(name: string): string {
  return `${LIMITS_BUCKET}/${name}`;
}

/** The resource that provides the {@link LimiterStore} of a process. */
export const limiterStoreResource: Resource<LimiterStore> & BuiltInResource = {
  name: "shared limits",
  isBuiltIn: true,
  open: (context) => new LimiterStore(context),
  ready: ({ store }) => store.ready(LIMITS_BUCKET),
  report: ({ store }) => [{ name: "store", value: store.url }],
};
