/**
 * What registries have in common: the current records, and watches that get their changes.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { PushIterator } from "../../base/util/push_iterator.ts";
import { applyChange, compare, diffRecord, type RecordChange } from "../../base/model/record/record_set.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { RegistryEvent, WatchOptions } from "../registry.ts";

interface Watcher {
  readonly service: string | undefined;
  readonly events: PushIterator<RegistryEvent>;
  ready: boolean;
}

/** Options of {@link RecordHub}. */
export interface RecordHubOptions {
  /** Most events that one watch buffers; with one more, a `sync` replaces them. @default {1024} */
  readonly limit?: number;
  /** Called when the first watch begins. */
  readonly watched?: () => void;
  /** Called when the last watch has ended. */
  readonly unwatched?: () => void;
}

/**
 * Stores the current records, one for each service and version, and sends their changes to watches. A registry only
 * sets the new state; the hub finds out what has changed.
 *
 * A watch that is read too slowly loses no change: one `sync` replaces the events that wait for it.
 *
 * @example
 * ```ts
 * const hub = new RecordHub();
 * const events = hub.watch({ service: "greeter" });
 * hub.set("greeter", "1.0.0", record); // the watch gets `create`, after its first `sync`
 * ```
 */
export class RecordHub {
  readonly #services = new Map<string, Map<string, ServiceRecord>>();
  readonly #watchers = new Set<Watcher>();
  readonly #options: RecordHubOptions;
  #closed = false;

  constructor(options: RecordHubOptions = {}) {
    this.#options = options;
  }

  /** Returns the records of a service, sorted by version. */
  get(name: string): ServiceRecord[] {
    const versions = this.#services.get(name);
    if (versions === undefined) return [];
    return [...versions.values()].sort((a, b) => compare(a.version, b.version));
  }

  /** Returns all records, sorted by name and version. */
  all(): ServiceRecord[] {
    return [...this.#services.keys()].sort(compare).flatMap((name) => this.get(name));
  }

  /** Lists all services and versions, sorted. */
  list(): { name: string; version: string }[] {
    return this.all().map(({ name, version }) => ({ name, version }));
  }

  /** Names of the services that are watched, and `undefined` if one watch is for all. */
  watched(): Set<string | undefined> {
    return new Set([...this.#watchers].map(({ service }) => service));
  }

  /**
   * Sets the record of a service in one version.
   *
   * @param name Name of the service.
   * @param version Its version.
   * @param record The record with its nodes sorted by id; `undefined`: it has no nodes.
   */
  set(name: string, version: string, record: ServiceRecord | undefined): void {
    const versions = this.#services.get(name);
    const after = record === undefined || record.nodes.length === 0 ? undefined : record;
    const changes = diffRecord(versions?.get(version), after);
    if (changes.length === 0) return;
    if (after !== undefined) {
      if (versions === undefined) this.#services.set(name, new Map([[version, after]]));
      else versions.set(version, after);
    } else if (versions !== undefined) {
      versions.delete(version);
      if (versions.size === 0) this.#services.delete(name);
    }
    this.#tell(name, changes);
  }

  /**
   * Replaces all records.
   *
   * @param options `anew`: watches get one `sync`, as after a reconnect. `services`: replaces only the records of these
   * services.
   * @default {anew: false; services: all}
   */
  replace(
    records: readonly ServiceRecord[],
    options: { readonly anew?: boolean; readonly services?: ReadonlySet<string> | undefined } = {},
  ): void {
    const { services, anew = false } = options;
    const resynced = anew ? [...this.#watchers].filter(({ ready }) => ready) : [];
    for (const watcher of resynced) watcher.ready = false;
    const found = new Map<string, Set<string>>();
    for (const { name, version } of records) {
      const versions = found.get(name);
      if (versions === undefined) found.set(name, new Set([version]));
      else versions.add(version);
    }
    for (const name of services ?? [...this.#services.keys()]) {
      for (const version of [...this.#services.get(name)?.keys() ?? []]) {
        if (found.get(name)?.has(version) !== true) this.set(name, version, undefined);
      }
    }
    for (const record of records) {
      if (services?.has(record.name) !== false) this.set(record.name, record.version, record);
    }
    for (const watcher of resynced) {
      watcher.ready = true;
      watcher.events.push(this.#sync(watcher.service));
    }
  }

  /** Applies a change of nodes that leaves the service's metadata and endpoints as they are. */
  apply(change: RecordChange): void {
    const { name } = change.service;
    const records = applyChange([...this.#services.get(name)?.values() ?? []], change);
    if (records.length === 0) this.#services.delete(name);
    else this.#services.set(name, new Map(records.map((record) => [record.version, record])));
    this.#tell(name, [change]);
  }

  #tell(name: string, changes: readonly RecordChange[]): void {
    for (const watcher of this.#watchers) {
      if (!watcher.ready || (watcher.service !== undefined && watcher.service !== name)) continue;
      for (const change of changes) watcher.events.push(change);
    }
  }

  /**
   * Watches for changes. Each `for await` loop is a watch of its own, which begins with the loop.
   *
   * @param options Which service, and a signal that ends the watch without an error.
   * @param ready Resolves when the records are up to date: the first `sync` waits for it. If it rejects, so does the
   * watch.
   * @throws {MuonError} `failed_precondition`, from the iteration, once the hub is closed.
   */
  watch(options: WatchOptions = {}, ready?: () => Promise<void>): AsyncIterable<RegistryEvent> {
    return { [Symbol.asyncIterator]: () => this.#open(options, ready) };
  }

  /** Ends every watch, without an error. */
  close(): void {
    this.#closed = true;
    for (const { events } of [...this.#watchers]) events.end();
  }

  #open(
    { service, signal }: WatchOptions,
    ready: (() => Promise<void>) | undefined,
  ): PushIterator<RegistryEvent> {
    if (this.#closed || signal?.aborted) {
      const over = new PushIterator<RegistryEvent>();
      over.end(
        this.#closed
          ? new MuonError("failed_precondition", "The registry is closed: it cannot be watched", {
            id: "muon.registry",
          })
          : undefined,
      );
      return over;
    }
    const watcher: Watcher = {
      service,
      ready: false,
      events: new PushIterator<RegistryEvent>({
        limit: this.#options.limit ?? 1024,
        overflow: () => [this.#sync(service)],
        signal,
        closed: () => {
          this.#watchers.delete(watcher);
          if (this.#watchers.size === 0) this.#options.unwatched?.();
        },
      }),
    };
    const { events } = watcher;
    this.#watchers.add(watcher);
    if (this.#watchers.size === 1) this.#options.watched?.();
    const begin = () => {
      if (events.ended) return;
      watcher.ready = true;
      events.push(this.#sync(service));
    };
    if (ready === undefined) begin();
    else ready().then(begin, (error) => events.end(error));
    return events;
  }

  #sync(service: string | undefined): RegistryEvent {
    return { type: "sync", services: service === undefined ? this.all() : this.get(service) };
  }
}

/**
 * Applies an event of {@link Registry.watch} to a copy of the records.
 *
 * @param records The records before the event.
 * @param event The event.
 */
export function applyEvent(records: readonly ServiceRecord[], event: RegistryEvent): ServiceRecord[] {
  return event.type === "sync" ? [...event.services] : applyChange(records, event);
}
