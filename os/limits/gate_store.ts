/**
 * The entries of shared limits.
 *
 * | key                         | holds                                                |
 * | --------------------------- | ---------------------------------------------------- |
 * | `muon.limits/GATE`          | the gate of one key, as JSON                         |
 * | `muon.limits/GATE/EVENT`    | the time of the turn that the event booked           |
 * | `muon.limits/waiting/EVENT` | where an event waits that comes back early, as JSON  |
 *
 * Besides its gate, each delivery of an event reads up to two entries: its booked turn, and where it waits.
 *
 * @module
 */

import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import { text, utf8 } from "../../runtime/util/bytes.ts";
import { type Store, stores } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import { type KvEntry, type KvStep, MAX_TTL } from "../store/kv.ts";
import { type Gate, idleAt, newGate } from "./admission.ts";

const BUCKET = "muon.limits";
/** How long entries outlast their times, in ms. Events come late, and the clocks of nodes differ. */
export const KEPT = { gate: 10_000, booking: 600_000 } as const;

/** Where an event waits that comes back for rechecks. */
export interface Wait {
  /** Identifies the limit within the subscription. */
  readonly limit: string;
  /** The name of the gate, which only the program's `by` could find again. */
  readonly gate: string;
  /** Until when the event is expected to wait, in ms since the epoch. */
  readonly until: number;
}

/** The entries to write with a gate, by their names: the time of a turn, a wait, or `undefined` to delete one. */
type Bookings = Map<string, number | Wait | undefined>;

/** Changes a gate in place. It runs again if another node has written first. */
type Change<T> = (gate: Gate, now: number, bookings: Bookings) => T;

/** Changes of one gate that share a read and a commit. */
interface Batch {
  readonly changes: Change<unknown>[];
  readonly results: Promise<unknown[]>;
}

/** The gates and bookings in the store of a process. */
export class GateStore {
  readonly store: Store;
  readonly system: System;
  readonly #log: Logger;
  /** The batches that have not read their gate yet, by its name. */
  readonly #batches = new Map<string, Batch>();
  #failingSince: number | undefined;

  constructor({ use, system, log }: ResourceContext) {
    this.store = use(stores).of(BUCKET);
    this.system = system;
    this.#log = log;
  }

  /** For how long the store has been failing, in ms. */
  get outage(): number {
    return this.#failingSince === undefined ? 0 : this.system.clock.now() - this.#failingSince;
  }

  /** Changes a gate, together with the other changes that wait for it. So a busy key is not limited by the store's latency. */
  async change<T>(name: string, change: Change<T>): Promise<T> {
    const batch = this.#batches.get(name) ?? this.#begin(name);
    const index = batch.changes.push(change) - 1;
    return (await batch.results)[index] as T;
  }

  /** Returns the time of a booked turn; `undefined` if there is no such booking. */
  async booked(name: string): Promise<number | undefined> {
    const entry = await this.#get(name);
    return entry && Number(text(entry.value));
  }

  /** Returns where an event waits; `undefined` if that is not stored. */
  async waiting(name: string): Promise<Wait | undefined> {
    const entry = await this.#get(name);
    return entry && JSON.parse(text(entry.value));
  }

  #begin(name: string): Batch {
    const changes: Change<unknown>[] = [];
    const close = (): void => {
      if (this.#batches.get(name)?.changes === changes) this.#batches.delete(name);
    };
    const results = this.store.turns.run(keyOf(name), async () => {
      const entry = await this.#get(name).finally(close);
      const before = entry && text(entry.value);
      const gate: Gate = before === undefined ? newGate() : JSON.parse(before);
      const now = Math.floor(this.system.clock.wall());
      const bookings: Bookings = new Map();
      const outcomes = changes.map((change) => change(gate, now, bookings));
      const after = JSON.stringify(gate);
      if (after === before && bookings.size === 0) return outcomes;
      const ttl = this.#ttlUntil(idleAt(gate), KEPT.gate);
      const steps = [
        { key: keyOf(name), value: utf8(after), revision: entry?.revision ?? 0, ttl },
        ...Array.from(bookings, ([booking, entry]) => this.#bookingStep(booking, entry)),
      ];
      return await this.#commit(steps) ? outcomes : CONFLICT;
    });
    const batch = { changes, results };
    this.#batches.set(name, batch);
    return batch;
  }

  #ttlUntil(time: number, margin: number): number {
    return Math.min(MAX_TTL, Math.max(0, Math.ceil(time - this.system.clock.wall())) + margin);
  }

  #get(name: string): Promise<KvEntry | undefined> {
    return this.store.use((kv, options) => kv.get(keyOf(name), options), undefined, `get ${BUCKET}`);
  }

  #bookingStep(name: string, entry: number | Wait | undefined): KvStep {
    if (entry === undefined) return { key: keyOf(name), value: null };
    const ttl = this.#ttlUntil(typeof entry === "number" ? entry : entry.until, KEPT.booking);
    return { key: keyOf(name), value: utf8(JSON.stringify(entry)), ttl };
  }

  /** Bookings that do not fit into the commit of their gate follow it. If one is lost, its event only books again. */
  async #commit(steps: KvStep[]): Promise<boolean> {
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

  /** Notes that an operation has failed. Only the first failure of an outage is logged. */
  failed(error: unknown): void {
    if (this.#failingSince !== undefined) return;
    this.#failingSince = this.system.clock.now();
    this.#log.error("shared limits cannot be counted: their calls fail, and their events wait", { error });
  }
}

function keyOf(name: string): string {
  return `${BUCKET}/${name}`;
}

/** The entries of shared limits, as a resource. */
export const gateStore: Resource<GateStore> = {
  name: "shared limits",
  open: (context) => new GateStore(context),
  ready: ({ store }) => store.ready(BUCKET),
  report: ({ store }) => [{ name: "store", value: store.url }],
};
