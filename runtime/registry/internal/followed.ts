/**
 * A registry on top of a server that is queried and watched separately for each service. To "follow" a service is to
 * keep a watch open on the server. Unlike in a polled registry, the records that the server's watch reports are passed
 * on without another read, and a service that cannot be read does not affect other services.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { mergeRecords } from "../../base/model/record/record_set.ts";
import { sleep } from "../../base/system/clock.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { untilAborted } from "../../base/util/async.ts";
import { RecordHub } from "./hub.ts";
import type { PolledRegistryOptions } from "./polled.ts";
import { checkDeregistration, checkRegistration } from "./registration.ts";
import type { RegisterOptions, Registry, RegistryEvent, WatchOptions } from "../registry.ts";

/** Receives the records that a backend's watch reports. */
export interface Follower {
  /** Ends the watch. */
  readonly signal: AbortSignal;
  /**
   * Reports the complete list of live nodes. Set `anew` if changes may have been missed: watches then get a `sync`
   * event.
   */
  report(records: readonly ServiceRecord[], options?: { readonly anew?: boolean }): void;
}

/** Changes the records on a server. The records are already validated. */
export interface RecordWriter {
  /** If set, nodes cannot outlive the process that registers them, and this text says why. @default {they can} */
  readonly attached?: string;
  /** Implements {@link Registry.register}. */
  put(record: ServiceRecord, ttl: number): Promise<void>;
  /** Implements {@link Registry.renew}. */
  renew(record: ServiceRecord, ttl: number): Promise<boolean>;
  /** Implements {@link Registry.deregister}. */
  remove(record: ServiceRecord): Promise<void>;
}

/**
 * The backend for a server that holds service records. It returns only valid records. A `service` argument of
 * `undefined` means all services.
 */
export interface FollowedBackend extends Pick<Registry, "name" | "address" | "weighted" | "whyMissing"> {
  /**
   * The writer that registers nodes. A read-only registry has a sentence here instead, which tells the user how to add
   * nodes.
   */
  readonly writer: RecordWriter | string;
  /** Returns the nodes that are alive. */
  read(service: string | undefined, signal: AbortSignal): Promise<readonly ServiceRecord[]>;
  /**
   * Watches the server: reports the nodes initially and after each change, until the watch fails or is aborted.
   * @default {the registry polls}
   */
  follow?(service: string | undefined, follower: Follower): Promise<void>;
  /** Closes the backend. */
  close?(): Promise<void> | void;
}

/** Options of {@link createFollowedRegistry}. */
export interface FollowedRegistryOptions extends Pick<PolledRegistryOptions, "namespace" | "clock"> {
  /**
   * Time between two reads of a service that is polled instead of followed, in ms. This is also the delay before a
   * retry. @default {1000}
   */
  readonly poll?: number | undefined;
  /**
   * Returns whether this process is long-running. If not, the registry polls, because an open watch request would keep
   * the process from exiting.
   *
   * @default {() => true}
   */
  readonly stays?: (() => boolean) | undefined;
  /**
   * Maximum number of services that are followed at the same time. Further services are polled, because each watch may
   * need connections, and servers allow only a few. @default {64}
   */
  readonly maxFollowed?: number;
  /** Logs when the backend becomes unreachable, and when it is reachable again. @default {no log} */
  readonly log?: Logger | undefined;
}

/** Creates a registry over a backend. While the backend cannot be read, lookups fail, and watches keep their nodes. */
export function createFollowedRegistry(backend: FollowedBackend, options: FollowedRegistryOptions): Registry {
  return new FollowedRegistry(backend, options);
}

/** The state that all watches of one service share. */
interface Feed {
  readonly hub: RecordHub;
  /** Settles with the first read. */
  readonly firstRead: PromiseWithResolvers<void>;
  readonly abortController: AbortController;
}

type LookupOptions = { readonly signal?: AbortSignal | undefined };

class FollowedRegistry implements Registry {
  readonly name: string;
  readonly namespace: string | undefined;
  readonly address: string | undefined;
  readonly readOnly: boolean;
  readonly weighted: boolean | undefined;
  readonly #backend: FollowedBackend;
  readonly #options: FollowedRegistryOptions;
  readonly #feedsByService = new Map<string | undefined, Feed>();
  /** The feeds that are currently failing, each with the time of its first failure. */
  readonly #failingSince = new Map<Feed, number>();
  readonly #closeController = new AbortController();
  #followedCount = 0;
  #pendingClose: Promise<void> | undefined;

  constructor(backend: FollowedBackend, options: FollowedRegistryOptions) {
    this.name = backend.name;
    this.namespace = options.namespace;
    this.address = backend.address;
    this.readOnly = typeof backend.writer === "string";
    this.weighted = backend.weighted;
    this.#backend = backend;
    this.#options = options;
  }

  get away(): number {
    const [failingSince] = this.#failingSince.values();
    return failingSince === undefined ? 0 : this.#options.clock.now() - failingSince;
  }

  whyMissing(service: string): string | undefined {
    return this.#backend.whyMissing?.(service);
  }

  async register(service: ServiceRecord, { ttl, detached }: RegisterOptions): Promise<void> {
    const writer = this.#requireWriter();
    if (detached && writer.attached !== undefined) {
      throw this.#unimplementedError(
        `cannot keep the record of another process: ${writer.attached}. ` +
          "Run muon sidecar beside that process, or use the registry etcd or consul",
      );
    }
    await writer.put(checkRegistration(service, ttl), ttl);
  }

  async renew(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<boolean> {
    return await this.#requireWriter().renew(checkRegistration(service, ttl), ttl);
  }

  async deregister(service: ServiceRecord): Promise<void> {
    await this.#requireWriter().remove(checkDeregistration(service));
  }

  getService(name: string, { signal }: LookupOptions = {}): Promise<ServiceRecord[]> {
    return this.#read(name, signal);
  }

  async listServices({ signal }: LookupOptions = {}): Promise<{ name: string; version: string }[]> {
    return (await this.#read(undefined, signal)).map(({ name, version }) => ({ name, version }));
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return {
      [Symbol.asyncIterator]: () => {
        const { hub, firstRead } = this.#feedsByService.get(options.service) ??
          this.#createFeed(options.service);
        return hub.watch(options, () => firstRead.promise)[Symbol.asyncIterator]();
      },
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#pendingClose ??= this.#close();
  }

  async #close(): Promise<void> {
    this.#closeController.abort(
      new MuonError("failed_precondition", `The ${this.name} registry is closed`, { id: "muon.registry" }),
    );
    for (const { hub } of [...this.#feedsByService.values()]) hub.close();
    await this.#backend.close?.();
  }

  #requireWriter(): RecordWriter {
    this.#closeController.signal.throwIfAborted();
    const { writer } = this.#backend;
    if (typeof writer === "string") throw this.#unimplementedError(`is read-only: ${writer}`);
    return writer;
  }

  #unimplementedError(reason: string): MuonError {
    return new MuonError("unimplemented", `The ${this.name} registry ${reason}`, { id: "muon.registry" });
  }

  async #read(service: string | undefined, callerSignal: AbortSignal | undefined): Promise<ServiceRecord[]> {
    const signal = callerSignal === undefined
      ? this.#closeController.signal
      : AbortSignal.any([callerSignal, this.#closeController.signal]);
    signal.throwIfAborted();
    return mergeRecordsOfService(await untilAborted(this.#backend.read(service, signal), signal), service);
  }

  /** Creates the feed of a service. The feed runs from the start of its first watch until the end of its last watch. */
  #createFeed(service: string | undefined): Feed {
    const hub = new RecordHub({
      watched: () => {
        this.#feedsByService.set(service, feed);
        void this.#run(feed, service);
      },
      unwatched: () => {
        if (this.#feedsByService.get(service) === feed) this.#feedsByService.delete(service);
        this.#failingSince.delete(feed);
        feed.abortController.abort();
      },
    });
    const feed: Feed = { hub, firstRead: Promise.withResolvers(), abortController: new AbortController() };
    if (this.#closeController.signal.aborted) hub.close();
    return feed;
  }

  async #run(feed: Feed, service: string | undefined): Promise<void> {
    const { clock, poll = 1_000, log = SILENT } = this.#options;
    const { signal } = feed.abortController;
    let hasReported = false;
    const report: Follower["report"] = (records, { anew = false } = {}) => {
      if (signal.aborted) return;
      const hasRecovered = this.#failingSince.delete(feed);
      if (hasRecovered && this.#failingSince.size === 0) {
        log.info("registry can be read again", { registry: this.name });
      }
      feed.hub.replace(mergeRecordsOfService(records, service), { anew: anew || hasRecovered });
      hasReported = true;
      feed.firstRead.resolve();
    };
    while (!signal.aborted) {
      try {
        await this.#follow(service, { signal, report });
      } catch (error) {
        if (signal.aborted) return;
        if (!hasReported) {
          // Remove the failed feed, so that a later watch makes a new attempt.
          this.#feedsByService.delete(service);
          return feed.firstRead.reject(error);
        }
        if (this.#failingSince.size === 0) {
          log.warn("registry cannot be read; known nodes are kept", { registry: this.name, error });
        }
        if (!this.#failingSince.has(feed)) this.#failingSince.set(feed, clock.now());
      }
      await sleep(clock, poll, { signal, background: true }).catch(() => {});
    }
  }

  /** Follows a service until the server's watch ends. If the service cannot be followed, reads it once instead. */
  async #follow(service: string | undefined, follower: Follower): Promise<void> {
    const backend = this.#backend;
    const { maxFollowed = 64, stays } = this.#options;
    if (backend.follow === undefined || this.#followedCount >= maxFollowed || stays?.() === false) {
      return follower.report(await backend.read(service, follower.signal));
    }
    // Aborted when `follow` ends, so that its first failure cancels everything that the backend has started.
    const followController = new AbortController();
    const signal = AbortSignal.any([follower.signal, followController.signal]);
    this.#followedCount++;
    try {
      await backend.follow(service, {
        signal,
        report: (records, options) => void (signal.aborted || follower.report(records, options)),
      });
    } finally {
      this.#followedCount--;
      followController.abort();
    }
  }
}

/**
 * Merges the records of one service, and drops the records of other services. A server may return other services too,
 * because it ignores case or stores similar names together.
 */
function mergeRecordsOfService(
  records: readonly ServiceRecord[],
  service: string | undefined,
): ServiceRecord[] {
  return mergeRecords(service === undefined ? records : records.filter(({ name }) => name === service));
}
