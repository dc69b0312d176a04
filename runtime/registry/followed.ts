/**
 * A registry over a server that is asked, and watched, one service at a time. Unlike in a polled registry, what the
 * server's watch reports goes to callers without another read, and a service that cannot be read harms no other.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import { mergeRecords } from "../model/record/record_set.ts";
import { sleep } from "../system/clock.ts";
import { type Logger, SILENT } from "../system/log.ts";
import { untilAborted } from "../util/async.ts";
import { RecordHub } from "./hub.ts";
import type { PolledRegistryOptions } from "./polled.ts";
import { checkDeregistration, checkRegistration } from "./registration.ts";
import type { RegisterOptions, Registry, RegistryEvent, WatchOptions } from "./registry.ts";

/** Where a backend reports to. */
export interface Follower {
  /** Ends the watch. */
  readonly signal: AbortSignal;
  /** Takes all nodes that are alive. `anew`: changes may have been missed, so watches get a `sync`. */
  report(records: readonly ServiceRecord[], options?: { readonly anew?: boolean }): void;
}

/** Changes the records of a server. Each record is checked already. */
export interface RecordWriter {
  /** Why nodes cannot outlive the process that registers them. @default {they can} */
  readonly attached?: string;
  /** As {@link Registry.register}. */
  put(record: ServiceRecord, ttl: number): Promise<void>;
  /** As {@link Registry.renew}. */
  renew(record: ServiceRecord, ttl: number): Promise<boolean>;
  /** As {@link Registry.deregister}. */
  remove(record: ServiceRecord): Promise<void>;
}

/** A server with records. It returns only valid ones. Where a method takes a service, `undefined` stands for all. */
export interface FollowedBackend extends Pick<Registry, "name" | "address" | "weighted" | "whyMissing"> {
  /** Registers nodes; or, in a read-only registry, a sentence that says how nodes get there. */
  readonly writer: RecordWriter | string;
  /** Returns the nodes that are alive. */
  read(service: string | undefined, signal: AbortSignal): Promise<readonly ServiceRecord[]>;
  /** Reports the nodes, and again after each change, until it fails or is aborted. @default {the registry polls} */
  follow?(service: string | undefined, follower: Follower): Promise<void>;
  /** Closes the backend. */
  close?(): Promise<void> | void;
}

/** Options of {@link createFollowedRegistry}. */
export interface FollowedRegistryOptions extends Pick<PolledRegistryOptions, "namespace" | "clock"> {
  /** Time between two reads of a service that is not followed, and before another attempt, in ms. @default {1000} */
  readonly poll?: number | undefined;
  /**
   * Whether this process runs until it is stopped. If not, the registry polls, as an open request would keep the process
   * from ending.
   *
   * @default {() => true}
   */
  readonly stays?: (() => boolean) | undefined;
  /** Services that are followed at once; more are polled. Each may take connections, of which servers allow few. @default {64} */
  readonly maxFollowed?: number;
  /** Logs when the backend becomes unreachable, and when it is reachable again. @default {no log} */
  readonly log?: Logger | undefined;
}

/** Creates a registry over a backend. While the backend cannot be read, lookups fail, and watches keep their nodes. */
export function createFollowedRegistry(backend: FollowedBackend, options: FollowedRegistryOptions): Registry {
  return new FollowedRegistry(backend, options);
}

/** What the watches of one service share. */
interface Feed {
  readonly hub: RecordHub;
  /** Settles with the first read. */
  readonly first: PromiseWithResolvers<void>;
  readonly ending: AbortController;
}

type Lookup = { readonly signal?: AbortSignal | undefined };

class FollowedRegistry implements Registry {
  readonly name: string;
  readonly namespace: string | undefined;
  readonly address: string | undefined;
  readonly readOnly: boolean;
  readonly weighted: boolean | undefined;
  readonly #backend: FollowedBackend;
  readonly #options: FollowedRegistryOptions;
  readonly #feeds = new Map<string | undefined, Feed>();
  /** The feeds that fail, and since when. */
  readonly #failing = new Map<Feed, number>();
  readonly #ending = new AbortController();
  #followed = 0;
  #closed: Promise<void> | undefined;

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
    const [since] = this.#failing.values();
    return since === undefined ? 0 : this.#options.clock.now() - since;
  }

  whyMissing(service: string): string | undefined {
    return this.#backend.whyMissing?.(service);
  }

  async register(service: ServiceRecord, { ttl, detached }: RegisterOptions): Promise<void> {
    const writer = this.#writer();
    if (detached && writer.attached !== undefined) {
      throw this.#unimplemented(
        `cannot keep the record of another process: ${writer.attached}. ` +
          "Run muon sidecar beside that process, or use the registry etcd or consul",
      );
    }
    await writer.put(checkRegistration(service, ttl), ttl);
  }

  async renew(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<boolean> {
    return await this.#writer().renew(checkRegistration(service, ttl), ttl);
  }

  async deregister(service: ServiceRecord): Promise<void> {
    await this.#writer().remove(checkDeregistration(service));
  }

  getService(name: string, { signal }: Lookup = {}): Promise<ServiceRecord[]> {
    return this.#read(name, signal);
  }

  async listServices({ signal }: Lookup = {}): Promise<{ name: string; version: string }[]> {
    return (await this.#read(undefined, signal)).map(({ name, version }) => ({ name, version }));
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return {
      [Symbol.asyncIterator]: () => {
        const { hub, first } = this.#feeds.get(options.service) ?? this.#createFeed(options.service);
        return hub.watch(options, () => first.promise)[Symbol.asyncIterator]();
      },
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#closed ??= this.#close();
  }

  async #close(): Promise<void> {
    this.#ending.abort(
      new MuonError("failed_precondition", `The ${this.name} registry is closed`, { id: "muon.registry" }),
    );
    for (const { hub } of [...this.#feeds.values()]) hub.close();
    await this.#backend.close?.();
  }

  #writer(): RecordWriter {
    this.#ending.signal.throwIfAborted();
    const { writer } = this.#backend;
    if (typeof writer === "string") throw this.#unimplemented(`is read-only: ${writer}`);
    return writer;
  }

  #unimplemented(what: string): MuonError {
    return new MuonError("unimplemented", `The ${this.name} registry ${what}`, { id: "muon.registry" });
  }

  async #read(service: string | undefined, given: AbortSignal | undefined): Promise<ServiceRecord[]> {
    const signal = given === undefined ? this.#ending.signal : AbortSignal.any([given, this.#ending.signal]);
    signal.throwIfAborted();
    return merged(await untilAborted(this.#backend.read(service, signal), signal), service);
  }

  /** The feed runs from its first watch until its last one has ended. */
  #createFeed(service: string | undefined): Feed {
    const hub = new RecordHub({
      watched: () => {
        this.#feeds.set(service, feed);
        void this.#run(feed, service);
      },
      unwatched: () => {
        if (this.#feeds.get(service) === feed) this.#feeds.delete(service);
        this.#failing.delete(feed);
        feed.ending.abort();
      },
    });
    const feed: Feed = { hub, first: Promise.withResolvers(), ending: new AbortController() };
    if (this.#ending.signal.aborted) hub.close();
    return feed;
  }

  async #run(feed: Feed, service: string | undefined): Promise<void> {
    const { clock, poll = 1_000, log = SILENT } = this.#options;
    const { signal } = feed.ending;
    let hasReported = false;
    const report: Follower["report"] = (records, { anew = false } = {}) => {
      if (signal.aborted) return;
      const isBack = this.#failing.delete(feed);
      if (isBack && this.#failing.size === 0) log.info("registry can be read again", { registry: this.name });
      feed.hub.replace(merged(records, service), { anew: anew || isBack });
      hasReported = true;
      feed.first.resolve();
    };
    while (!signal.aborted) {
      try {
        await this.#follow(service, { signal, report });
      } catch (error) {
        if (signal.aborted) return;
        if (!hasReported) {
          // A watch that begins from now on gets an attempt of its own.
          this.#feeds.delete(service);
          return feed.first.reject(error);
        }
        if (this.#failing.size === 0) {
          log.warn("registry cannot be read; known nodes are kept", { registry: this.name, error });
        }
        if (!this.#failing.has(feed)) this.#failing.set(feed, clock.now());
      }
      await sleep(clock, poll, { signal, background: true }).catch(() => {});
    }
  }

  /** Follows a service as long as that works, or reads it once. */
  async #follow(service: string | undefined, follower: Follower): Promise<void> {
    const backend = this.#backend;
    const { maxFollowed = 64, stays } = this.#options;
    if (backend.follow === undefined || this.#followed >= maxFollowed || stays?.() === false) {
      return follower.report(await backend.read(service, follower.signal));
    }
    // Whatever the backend has begun ends with the first failure.
    const over = new AbortController();
    const signal = AbortSignal.any([follower.signal, over.signal]);
    this.#followed++;
    try {
      await backend.follow(service, {
        signal,
        report: (records, options) => void (signal.aborted || follower.report(records, options)),
      });
    } finally {
      this.#followed--;
      over.abort();
    }
  }
}

/** Servers ignore case, or keep similar names in one place, and so return other services, too. */
function merged(records: readonly ServiceRecord[], service: string | undefined): ServiceRecord[] {
  return mergeRecords(service === undefined ? records : records.filter(({ name }) => name === service));
}
