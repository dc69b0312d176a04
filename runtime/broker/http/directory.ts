/**
 * The list of subscriptions, read from the registry.
 *
 * @module
 */

import { abortAfter, sleep } from "../../base/system/clock.ts";
import { isError, messageOf, MuonError } from "../../base/model/errors.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import { BROKER_SERVICE, type ServiceRecord } from "../../base/model/record/record.ts";
import { RecordWatch } from "../../base/model/record/record_watch.ts";
import type { Registry } from "../../registry/registry.ts";
import { type RecordEvent, usableRecords } from "../../base/model/record/validate_records.ts";
import { backoff } from "../../base/util/backoff.ts";
import { LEASE, type Subscriber, subscriberOf } from "./wire.ts";

/** Maximum wait before a registry that has never responded is read again, in ms. The minimum is half of it. */
const REOPEN = 1_000;
/** Time between two reads of the registry in addition to the watch, in ms. It doubles from `first` to `longest`. */
const PAUSE = { first: 10, longest: 1_000 };
/** Timeout of such a read, in ms. */
const LOOK = 1_000;

/** Options of {@link Directory}. */
export interface DirectoryOptions {
  /** The registry of the subscriptions. */
  readonly registry: Registry;
  /** Clock, and random numbers for jitter. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs failures of the watch. */
  readonly log: Logger;
  /** Maximum wait for the registry's first response, in ms. */
  readonly timeout: number;
}

/**
 * The known subscriptions, by topic. The first lookup starts a watch that keeps them up to date.
 *
 * While the registry is unreachable, the last known subscriptions are used. If it comes back without one of them, as
 * after a restart, that one is kept for the lifetime of a registry entry. If its subscriber still runs, it has renewed
 * the entry by then.
 */
export class Directory implements AsyncDisposable {
  readonly #options: DirectoryOptions;
  readonly #abort = new AbortController();
  readonly #first = Promise.withResolvers<void>();
  /** By the id of the subscription. */
  readonly #known = new Map<string, readonly Subscriber[]>();
  #topics: ReadonlyMap<string, readonly Subscriber[]> | undefined;
  #watching: Promise<void> | undefined;
  #watch: RecordWatch | undefined;
  #ready = false;
  #failure: unknown;
  #looking: Promise<void> | undefined;
  /** Result of the last read, by topic, until the watch reports a change. */
  #looked: ReadonlyMap<string, readonly Subscriber[]> | undefined;
  #nextLook = 0;
  #looks = 1;

  constructor(options: DirectoryOptions) {
    this.#options = options;
  }

  /** Returns the subscriptions to a topic. The result is a promise only until the registry has responded once. */
  find(topic: string, signal?: AbortSignal): readonly Subscriber[] | Promise<readonly Subscriber[]> {
    this.#watching ??= this.#open();
    if (this.#ready) return this.#at(topic);
    return this.#wait(signal).then(() => this.#at(topic));
  }

  /**
   * Reads the registry for a topic without known subscriptions, because a registry that is polled reports new ones
   * late. Reads become rare while they find nothing, so that topics without subscribers stay cheap.
   */
  async look(topic: string, signal?: AbortSignal): Promise<readonly Subscriber[]> {
    if (this.#looking === undefined && this.#options.system.clock.now() >= this.#nextLook) {
      this.#looking = this.#look().finally(() => this.#looking = undefined);
    }
    if (this.#looking !== undefined) await untilAborted(this.#looking, signal);
    const known = this.#at(topic);
    return known.length > 0 ? known : this.#looked?.get(topic) ?? known;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#abort.abort();
    // Dispose the watch first: `#watching` may be waiting for it.
    await this.#watch?.[Symbol.asyncDispose]();
    await this.#watching;
  }

  #at(topic: string): readonly Subscriber[] {
    this.#topics ??= byTopic(this.#known.values());
    return this.#topics.get(topic) ?? [];
  }

  async #look(): Promise<void> {
    const { registry, system: { clock }, log } = this.#options;
    const began = clock.now();
    this.#looks = began - this.#nextLook > PAUSE.longest ? 1 : this.#looks + 1;
    using late = abortAfter(clock, LOOK, `no response within ${LOOK} ms`);
    try {
      const signal = AbortSignal.any([late.signal, this.#abort.signal]);
      const asked = Promise.resolve(registry.getService(BROKER_SERVICE, { signal }));
      const read = await untilAborted(asked, signal);
      this.#looked = byTopic(usableRecords(read, { from: registry, log }).map(subscribersOf));
    } catch (error) {
      log.debug("subscriptions cannot be read again", { registry: registry.name, error });
    } finally {
      const now = clock.now();
      // A slow registry is read less often.
      this.#nextLook = now + Math.max(backoff(PAUSE, this.#looks), 10 * (now - began));
    }
  }

  #wait(signal: AbortSignal | undefined): Promise<void> {
    const { system: { clock }, timeout, registry } = this.#options;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const abort = () => reject(signal!.reason);
    const closed = () =>
      reject(new MuonError("canceled", "the http broker was closed", { id: "muon.broker" }));
    const timer = clock.after(timeout, () => {
      const why = isError(this.#failure) ? `: ${messageOf(this.#failure)}` : "";
      reject(
        new MuonError(
          "unavailable",
          `the ${registry.name} registry has not said within ${timeout} ms who subscribes${why}`,
          { id: "muon.broker", cause: this.#failure, notProcessed: true },
        ),
      );
    });
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort, { once: true });
    this.#abort.signal.addEventListener("abort", closed, { once: true });
    void this.#first.promise.then(resolve);
    return promise.finally(() => {
      timer.cancel();
      signal?.removeEventListener("abort", abort);
      this.#abort.signal.removeEventListener("abort", closed);
    });
  }

  /** Retries until the registry responds; from then on the watch reconnects by itself. */
  async #open(): Promise<void> {
    const { registry, system: { clock, random }, log } = this.#options;
    const { signal } = this.#abort;
    while (!signal.aborted) {
      const watch = this.#watch = new RecordWatch({
        registry,
        service: BROKER_SERVICE,
        told: (event) => this.#oneByOne(event),
        grace: LEASE,
        changed: (id, records) => this.#changed(id, records),
        clock,
        random,
        log,
      });
      try {
        await watch.first;
        this.#ready = true;
        this.#nextLook = clock.now() + PAUSE.first;
        this.#first.resolve();
        return;
      } catch (error) {
        await watch[Symbol.asyncDispose]();
        if (signal.aborted) return;
        this.#failure = error;
        log.warn("watch on subscriptions failed", { registry: registry.name, error });
      }
      await sleep(clock, REOPEN * (1 + random.next()) / 2, { signal, background: true }).catch(() => {});
    }
  }

  /**
   * Reports each subscription as if it were a service of its own. All subscriptions are registered as nodes of one
   * service, and nodes missing from a known service count as gone. So the first subscriber that renews at an empty
   * registry would remove all others.
   */
  #oneByOne(event: RecordEvent): RecordEvent[] {
    if (event.type === "sync") return [{ type: "sync", services: event.services.flatMap(apart) }];
    const { type, service } = event;
    const parts = type === "delete" && service.nodes.length === 0
      ? [...this.#known.keys()].map((id) => ({ ...service, name: id }))
      : apart(service);
    return parts.map((part) => ({ type, service: part }));
  }

  #changed(id: string, records: readonly ServiceRecord[]): void {
    const subscribers = records.flatMap(subscribersOf);
    if (subscribers.length > 0) this.#known.set(id, subscribers);
    else this.#known.delete(id);
    this.#topics = undefined;
    this.#looked = undefined;
  }
}

function subscribersOf(record: ServiceRecord): Subscriber[] {
  return record.nodes.map((node) => subscriberOf(record, node)).filter((subscriber) =>
    subscriber !== undefined
  );
}

/** Splits a record into one record per node, named after the node. */
function apart(record: ServiceRecord): ServiceRecord[] {
  return record.nodes.map((node) => ({ ...record, name: node.id, nodes: [node] }));
}

function byTopic(known: Iterable<readonly Subscriber[]>): Map<string, Subscriber[]> {
  return Map.groupBy([...known].flat(), ({ topic }) => topic);
}
