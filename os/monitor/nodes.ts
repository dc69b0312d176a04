/**
 * The monitor that watches the registry and asks each node.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import { BROKER_SERVICE, type ServiceRecord } from "../../runtime/model/record/record.ts";
import { compare } from "../../runtime/model/record/record_set.ts";
import { RecordWatch } from "../../runtime/model/record/record_watch.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import { deadlineIn, until } from "../../runtime/mesh/phases.ts";
import type { Timer } from "../../runtime/system/clock.ts";
import { PushIterator } from "../../runtime/util/push_iterator.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { askEach, nameOf, type Place, placesOf } from "../nodes/places.ts";
import type { Monitor, NodeChange, NodeHealth, NodeStats, ServiceHealth } from "./monitor.ts";
import { checkNode, type Finding, statsOf } from "./probe.ts";
import { hasProtocol } from "../../runtime/model/record/foreign_nodes.ts";

/** Longest time between two checks of a node, in ms. Up to a fifth less, at random, spreads the checks. */
const INTERVAL = 10_000;
/** Time until a node that is starting is checked again, in ms. */
const STARTING = 1_000;
/** How long a node that is gone stays listed, in ms. */
const REMEMBER = 300_000;
/** How long a reader waits for the registry, and then for the first checks, in ms. */
const PATIENCE = 5_000;
/** Checks at a time. Thousands at once would time out in this process. */
const AT_ONCE = 64;

interface Tracked {
  place: Place;
  health: NodeHealth;
  /** Starts the next check, or forgets a node that is gone. */
  timer?: Timer;
  checking?: Promise<void> | undefined;
}

/** Implements {@link Monitor}. It begins with the first use. */
export class NodeMonitor implements Monitor, AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #closing = new AbortController();
  /** By service, then by version and id. */
  readonly #services = new Map<string, Map<string, Tracked>>();
  readonly #watchers = new Set<(change: NodeChange) => void>();
  readonly #queued: (() => void)[] = [];
  #running = 0;
  #watch: RecordWatch | undefined;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async services(): Promise<readonly ServiceHealth[]> {
    await this.#checked();
    return [...this.#services.keys()].sort(compare).map((name) => this.#healthOf(name));
  }

  async status(service: string): Promise<ServiceHealth> {
    await this.#checked(service);
    return this.#healthOf(service);
  }

  async check(service: string): Promise<ServiceHealth> {
    await this.#begin();
    await Promise.all(
      this.#live(service).map(async (tracked) => {
        // A check in progress may have asked before the caller's change.
        await tracked.checking;
        await this.#check(tracked);
      }),
    );
    return this.#healthOf(service);
  }

  async stats(service: string): Promise<readonly NodeStats[]> {
    return await askEach(
      await this.places(service),
      (place) => statsOf(this.#context.caller, place, this.#closing.signal),
    );
  }

  /** Returns the registered nodes of a service, or of all. */
  async places(service?: string): Promise<readonly Place[]> {
    await this.#begin();
    return this.#live(service).map(({ place }) => place);
  }

  async *watch(
    { service, signal, ...others }: { readonly service?: string; readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<NodeChange, void> {
    warnOfNames(others, { names: ["service", "signal"], of: "monitor.watch" });
    await this.#begin();
    const changes = new PushIterator<NodeChange>({
      limit: 100_000,
      signal: AbortSignal.any([this.#closing.signal, ...(signal === undefined ? [] : [signal])]),
    });
    const watcher = (change: NodeChange) =>
      (service ?? change.service) === change.service && changes.push(change);
    for (const { health } of this.#live(service)) {
      if (health.state !== "unknown") watcher({ ...health, previous: "unknown" });
    }
    this.#watchers.add(watcher);
    // The timers of the checks do not keep a process alive, but a program that waits for changes must go on.
    let alive: Timer | undefined;
    const keepAlive = () =>
      void (alive = this.#context.system.clock.after(REMEMBER, keepAlive, { background: false }));
    keepAlive();
    try {
      yield* changes;
    } finally {
      alive?.cancel();
      this.#watchers.delete(watcher);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort(
      new MuonError("failed_precondition", "The monitor is closed", { id: "muon.monitor" }),
    );
    for (const nodes of this.#services.values()) for (const { timer } of nodes.values()) timer?.cancel();
    await this.#watch?.[Symbol.asyncDispose]();
  }

  /** Watches the registry, and waits for its first response. If that fails, the next use tries again. */
  async #begin(): Promise<void> {
    this.#closing.signal.throwIfAborted();
    const { registry, log, system: { clock, random } } = this.#context;
    if (this.#watch === undefined) {
      this.#watch = new RecordWatch({
        registry,
        clock,
        random,
        log,
        changed: (name, records) => this.#changed(name, records.filter(hasProtocol)),
      });
      this.#watch.first.catch(() => this.#watch = undefined);
    }
    using deadline = deadlineIn(clock, PATIENCE);
    await until(deadline.signal, this.#watch.first).catch((cause) => {
      const why = deadline.signal.aborted ? "it does not respond" : messageOf(cause);
      throw new MuonError("unavailable", `The monitor cannot read the ${registry.name} registry: ${why}`, {
        id: "muon.monitor",
        cause,
      });
    });
  }

  /** Waits for the first checks of new nodes. */
  async #checked(service?: string): Promise<void> {
    await this.#begin();
    const first = this.#live(service).map(({ health, checking }) => health.state === "unknown" && checking);
    using deadline = deadlineIn(this.#context.system.clock, PATIENCE);
    await until(deadline.signal, Promise.all(first)).catch(() => {});
  }

  #live(service: string | undefined): readonly Tracked[] {
    const names = service === undefined ? [...this.#services.keys()] : [service];
    return names.flatMap((name) => [...this.#services.get(name)?.values() ?? []]).filter(({ health }) =>
      health.state !== "gone"
    );
  }

  #healthOf(service: string): ServiceHealth {
    const nodes = Array.from(this.#services.get(service)?.values() ?? [], ({ health }) => health);
    const up = nodes.filter(({ state }) => state === "up").length;
    const state = up === 0 ? "down" : up === this.#live(service).length ? "up" : "degraded";
    return { service, state, nodes: nodes.sort((a, b) => compare(a.node, b.node)) };
  }

  #changed(service: string, records: readonly ServiceRecord[]): void {
    if (service === BROKER_SERVICE) return;
    const { clock } = this.#context.system;
    const nodes = this.#services.get(service) ?? new Map<string, Tracked>();
    const places = new Map(
      placesOf(records).map((place) => [`${place.record.version} ${place.node.id}`, place]),
    );
    for (const [key, tracked] of nodes) {
      if (places.has(key) || tracked.health.state === "gone") continue;
      this.#set(tracked, { state: "gone", failing: {} });
      tracked.timer?.cancel();
      tracked.timer = clock.after(REMEMBER, () => {
        nodes.delete(key);
        if (nodes.size === 0) this.#services.delete(service);
      });
    }
    for (const [key, place] of places) {
      const old = nodes.get(key);
      const { record: { version }, node: { address } } = place;
      if (old?.health.address === address && old.health.state !== "gone") {
        old.place = place;
        continue;
      }
      if (old !== undefined) {
        old.timer?.cancel();
        this.#set(old, { state: "gone", failing: {} });
      }
      const health: NodeHealth = {
        ...nameOf(place),
        version,
        address,
        state: "unknown",
        since: clock.wall(),
        failing: {},
      };
      nodes.set(key, { place, health });
      void this.#check(nodes.get(key)!);
    }
    if (nodes.size > 0) this.#services.set(service, nodes);
  }

  /** Checks a node now, unless that is in progress, and schedules the next check. Never rejects. */
  #check(tracked: Tracked): Promise<void> {
    const { caller, system: { clock, random } } = this.#context;
    const { signal } = this.#closing;
    return tracked.checking ??= this.#inTurn(() => checkNode(caller, tracked.place, signal)).then((found) => {
      tracked.checking = undefined;
      if (signal.aborted || tracked.health.state === "gone") return;
      this.#set(tracked, found);
      const pause = found.failing.service === "starting" ? STARTING : INTERVAL * (1 - random.next() / 5);
      tracked.timer?.cancel();
      tracked.timer = clock.after(pause, () => void this.#check(tracked));
    });
  }

  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running++ >= AT_ONCE) await new Promise<void>((resolve) => this.#queued.push(resolve));
    try {
      return await work();
    } finally {
      this.#running--;
      this.#queued.shift()?.();
    }
  }

  #set(tracked: Tracked, found: Finding): void {
    const { health: old } = tracked;
    const sameState = old.state === found.state;
    tracked.health = { ...old, ...found, since: sameState ? old.since : this.#context.system.clock.wall() };
    // A reason often contains a time or a count, so a new text alone is no change.
    const checks = ({ failing }: Finding) => Object.keys(failing).sort().join();
    if (sameState && checks(old) === checks(found)) return;
    for (const watcher of this.#watchers) watcher({ ...tracked.health, previous: old.state });
  }
}
