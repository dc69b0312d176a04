/**
 * Keeps a local copy of a registry's records, even if the registry is unreachable, restarts empty or responds late.
 * Selectors and the registry cache use it.
 *
 * @module
 */

import { type Clock, sleep, type Timer } from "../../system/clock.ts";
import { iterateUntil } from "../../util/async.ts";
import type { Logger } from "../../log/log.ts";
import type { Random } from "../../system/random.ts";
import { applyChange } from "./record_set.ts";
import type { ServiceRecord } from "./record.ts";
import { type RecordEvent, usableEvent } from "./validate_records.ts";
import { backoff } from "../../util/backoff.ts";

/**
 * How long a service is kept after the registry came back without it, in ms. Nodes need less time to renew their
 * registration.
 */
export const GRACE = 30_000;

/** Backoff before a watch that ended is opened again, in ms. */
export const RESTART = { first: 100, longest: 10_000 };

/** A registry that can be watched. */
export interface RecordSource {
  /** Name of the registry. */
  readonly name: string;
  /** How long the registry has been unreachable while its watches continue, in ms. @default {0} */
  readonly away?: number;
  /** Yields a `sync` with all records, then each change. */
  watch(options: { readonly service?: string; readonly signal: AbortSignal }): AsyncIterable<RecordEvent>;
}

/** A registry that can be read. */
export interface RecordReader extends RecordSource {
  /** Returns the records of a service, one for each version. */
  getService(name: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<ServiceRecord[]>;
}

/** What a {@link RecordWatch} needs. */
export interface RecordWatchOptions {
  /** Registry to watch. */
  readonly registry: RecordSource;
  /** Name of the service to watch. @default {all services} */
  readonly service?: string;
  /** How long a service is kept after the registry came back without it, in ms. @default {GRACE} */
  readonly grace?: number;
  /** Converts an event before it is applied. @default {events are applied as they are} */
  readonly told?: (event: RecordEvent) => readonly RecordEvent[];
  /**
   * Called with the current records of a service, one per version; an empty list if no node serves it. Must not throw.
   */
  readonly changed: (service: string, records: readonly ServiceRecord[]) => void;
  /** Clock for timers. */
  readonly clock: Clock;
  /** Random numbers that spread the restarts of many watches. */
  readonly random: Random;
  /** Logs when the registry becomes unreachable and when it is back. */
  readonly log: Logger;
}

/**
 * Watches a registry, and restarts the watch when it ends, with exponential backoff and jitter.
 *
 * Known records are kept while the registry is unreachable. If it comes back without a service, for example after a
 * restart, the service is kept for {@link RecordWatchOptions.grace}. If the registry reports that the nodes of a
 * service are gone, the service is removed at once. Invalid records are ignored. Disposing does not wait for the
 * registry.
 */
export class RecordWatch implements AsyncDisposable {
  /**
   * Resolves after the first event. Rejects if the watch ends before that, with its error, or if this is disposed
   * before that, with `undefined`.
   */
  readonly first: Promise<void>;
  readonly #options: RecordWatchOptions;
  readonly #controller = new AbortController();
  readonly #following: Promise<void>;
  /** Records from the registry, by service. */
  readonly #view = new Map<string, readonly ServiceRecord[]>();
  /** Services that are kept although the registry came back without them, with the timers that remove them. */
  readonly #doubted = new Map<string, Timer>();
  #known = false;
  #awaySince: number | undefined;

  constructor(options: RecordWatchOptions) {
    this.#options = options;
    const first = Promise.withResolvers<void>();
    this.first = first.promise;
    this.first.catch(() => {});
    this.#following = this.#follow(first);
  }

  /** Whether the registry has sent an event. */
  get known(): boolean {
    return this.#known;
  }

  /** How long the registry has been unreachable, in ms; 0: it is reachable. */
  get away(): number {
    const { clock, registry } = this.#options;
    return this.#awaySince === undefined ? registry.away ?? 0 : clock.now() - this.#awaySince;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const timer of this.#doubted.values()) timer.cancel();
    this.#doubted.clear();
    this.#controller.abort();
    await this.#following;
  }

  async #follow(first: PromiseWithResolvers<void>): Promise<void> {
    const { registry, service, clock, random } = this.#options;
    const { signal } = this.#controller;
    for (let failures = 0; !signal.aborted;) {
      const began = clock.now();
      let why: unknown;
      try {
        const events = registry.watch({ signal, ...(service === undefined ? {} : { service }) });
        for await (const event of iterateUntil(events, signal)) {
          this.#take(event);
          first.resolve();
        }
      } catch (error) {
        if (!signal.aborted) why = error;
      }
      if (signal.aborted || !this.#known) {
        first.reject(why);
        return;
      }
      if (clock.now() - began >= RESTART.longest) failures = 0;
      failures++;
      this.#gone(why);
      const wait = (0.5 + random.next() / 2) * backoff(RESTART, failures);
      await sleep(clock, wait, { signal, background: true }).catch(() => {});
    }
  }

  #take(given: unknown): void {
    const { service, log, registry, told } = this.#options;
    const event = usableEvent(given, { from: registry, service, log });
    if (this.#awaySince !== undefined) {
      log.info("registry is reachable again", {
        registry: registry.name,
        service,
        away: Math.round(this.away),
      });
      this.#awaySince = undefined;
    }
    const events = event === undefined ? [] : told?.(event) ?? [event];
    for (const each of events) this.#apply(each);
    this.#known = true;
  }

  #apply(event: RecordEvent): void {
    const { clock, grace = GRACE } = this.#options;
    if (event.type !== "sync") {
      const { name } = event.service;
      this.#say(name, applyChange(this.#view.get(name) ?? [], event));
      return;
    }
    const services = Map.groupBy(event.services.filter(({ nodes }) => nodes.length > 0), ({ name }) => name);
    for (const name of [...this.#view.keys()]) {
      if (services.has(name)) continue;
      this.#view.delete(name);
      const end = () => {
        this.#doubted.delete(name);
        this.#options.changed(name, []);
      };
      this.#doubted.set(name, clock.after(grace, end));
    }
    for (const [name, records] of services) this.#say(name, records);
  }

  /**
   * Stores and reports the records of a service. An empty list does not shorten the time for which a missing service is
   * kept.
   */
  #say(name: string, records: readonly ServiceRecord[]): void {
    const doubted = this.#doubted.get(name);
    if (records.length > 0) {
      this.#view.set(name, records);
      doubted?.cancel();
      this.#doubted.delete(name);
    } else {
      this.#view.delete(name);
      if (doubted !== undefined) return;
    }
    this.#options.changed(name, records);
  }

  #gone(why: unknown): void {
    if (this.#awaySince !== undefined) return;
    const { service, clock, log, registry } = this.#options;
    this.#awaySince = clock.now();
    log.warn("registry is unreachable; known nodes are kept", {
      registry: registry.name,
      service,
      error: why,
    });
  }
}
