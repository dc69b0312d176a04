/**
 * A registry over a backend that can be read and written: it polls for changes.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import { untilAborted } from "../../base/util/async.ts";
import { Ending } from "./ending.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { usableRecords } from "../../base/model/record/validate_records.ts";
import { mergeRecords } from "../../base/model/record/record_set.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { RecordHub } from "./hub.ts";
import { checkDeregistration, checkRegistration } from "./registration.ts";
import type { ExpiredRecords, RegisterOptions, Registry, RegistryEvent, WatchOptions } from "../registry.ts";

/** Delay between a change that the backend reports and the next read, in ms, so that one read serves many. */
export const GATHER = 25;
/** Longest wait for a read that is in progress when the registry is closed, in ms. */
export const CLOSING = 1_000;

/** Stores records. The caller of the registry gets the errors that its methods throw. */
export interface PolledBackend {
  /** Name of the registry. */
  readonly name: string;
  /** Its directory or URL, for messages. @default {none} */
  readonly address?: string | undefined;
  /**
   * Returns the nodes that are alive, one a record. Records that are not valid are left out, and logged once. Never
   * called while an earlier call is under way. If nothing has changed, return the same record objects again: then no
   * look costs more than comparing them.
   *
   * @param services Names of the services that somebody asks for or watches; `undefined`: all. A backend that cannot
   * read less than all ignores it.
   */
  look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]>;
  /**
   * Whether the store was created again since the read before: watches then get a `sync`, and clients keep the nodes
   * that are missing for a while. @default {false}
   */
  readonly anew?: boolean;
  /** The expired records of a service at the last read, as {@link Registry.expired}. */
  expired?(service: string): ExpiredRecords | undefined;
  /** As {@link Registry.unreadable}. */
  unreadable?(service?: string): string | undefined;
  /** Writes the record's nodes, which stay alive for `ttl` ms. */
  put(record: ServiceRecord, ttl: number, options?: Pick<RegisterOptions, "detached">): Promise<void>;
  /** Keeps the record's nodes alive for `ttl` ms from now, as {@link Registry.renew}. @default {`put` is called again} */
  renew?(record: ServiceRecord, ttl: number): Promise<boolean>;
  /** Removes the record's nodes. */
  remove(record: ServiceRecord): Promise<void>;
  /** Called when the first watch begins. Call `changed` after each change from then on, if the backend can tell. */
  watched?(changed: () => void): void;
  /** Called when the last watch has ended. */
  unwatched?(): void;
  /** Whether `close` ends a `look` that is under way, so that it need not wait for one. @default {false} */
  readonly endsLooks?: boolean;
  /** Closes the backend. */
  close?(): Promise<void>;
}

/** Options of {@link createPolledRegistry}. */
export interface PolledRegistryOptions {
  /** The namespace that the backend keeps to. @default {none} */
  readonly namespace?: string | undefined;
  /** Time. */
  readonly clock: Clock;
  /** Time between two reads while somebody watches, in ms. @default {1000} */
  readonly poll?: number | undefined;
  /** Logs when the backend becomes unreachable, and when it is reachable again. @default {no log} */
  readonly log?: Logger;
}

/**
 * Creates a registry over a backend. It reads the backend for each lookup and, while somebody watches, every `poll` ms
 * and after each change that the backend reports. If the backend cannot be read, lookups fail, and watches wait.
 *
 * Disposing the registry ends its watches and closes the backend. Registered nodes expire: deregister them first.
 *
 * @throws {RangeError} If `poll` is not above 0 and finite.
 *
 * @example
 * ```ts
 * const registry = createPolledRegistry(backend, { clock: (await system()).clock });
 * ```
 */
export function createPolledRegistry(backend: PolledBackend, options: PolledRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["namespace", "clock", "poll", "log"],
    of: "createPolledRegistry",
    takesMore: true,
  });
  return new PolledRegistry(backend, options);
}

class PolledRegistry implements Registry {
  readonly name: string;
  readonly namespace: string | undefined;
  readonly #backend: PolledBackend;
  readonly #clock: Clock;
  readonly #poll: number;
  readonly #log: Logger;
  readonly #hub: RecordHub;
  readonly #ending = new Ending();
  #closed: Promise<void> | undefined;
  #looking: Promise<void> | undefined;
  #lookNext: { readonly done: Promise<void>; services: ReadonlySet<string> | undefined } | undefined;
  /** Result of the last read, and its services. */
  #found: Found | undefined;
  #polling: Timer | undefined;
  #gathering: Timer | undefined;
  #watched = false;
  #failing = false;
  #awaySince: number | undefined;

  constructor(
    backend: PolledBackend,
    { namespace, clock, poll = 1_000, log = SILENT }: PolledRegistryOptions,
  ) {
    if (!(poll > 0 && Number.isFinite(poll))) {
      throw new RangeError(`Poll interval must be above 0 ms and finite: current value is ${poll}`);
    }
    this.name = backend.name;
    this.namespace = namespace;
    this.#backend = backend;
    this.#clock = clock;
    this.#poll = poll;
    this.#log = log;
    this.#hub = new RecordHub({ watched: () => this.#begin(), unwatched: () => this.#end() });
  }

  get address(): string | undefined {
    return this.#backend.address;
  }

  get away(): number {
    return this.#awaySince === undefined ? 0 : this.#clock.now() - this.#awaySince;
  }

  unreadable(service?: string): string | undefined {
    return this.#backend.unreadable?.(service);
  }

  expired(service: string): ExpiredRecords | undefined {
    return this.#backend.expired?.(service);
  }

  async register(service: ServiceRecord, { ttl, detached = false }: RegisterOptions): Promise<void> {
    this.#open("register");
    await this.#backend.put(checkRegistration(service, ttl), ttl, { detached });
    if (this.#watched) await this.#tick();
  }

  async renew(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<boolean> {
    this.#open("renew");
    return await this.#backend.renew?.(checkRegistration(service, ttl), ttl) ?? false;
  }

  async deregister(service: ServiceRecord): Promise<void> {
    this.#open("deregister");
    await this.#backend.remove(checkDeregistration(service));
    if (this.#watched) await this.#tick();
  }

  async getService(
    name: string,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<ServiceRecord[]> {
    await this.#read("getService", { services: new Set([name]), signal: options.signal });
    return this.#hub.get(name);
  }

  async listServices(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<{ readonly name: string; readonly version: string }[]> {
    await this.#read("listServices", { services: undefined, signal: options.signal });
    return this.#hub.list();
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    const { service } = options;
    return this.#hub.watch(
      options,
      () => this.#refresh(service === undefined ? undefined : new Set([service])),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#closed ??= this.#close();
  }

  async #close(): Promise<void> {
    this.#hub.close();
    this.#end();
    this.#ending.end(this.#isClosed("a question"));
    if (this.#backend.endsLooks) return await this.#backend.close?.();
    // A backend that hangs is closed during its read, so that it can end it.
    const late = new AbortController();
    const timer = this.#clock.after(CLOSING, () => late.abort(), { background: false });
    await untilAborted(Promise.allSettled([this.#looking, this.#lookNext?.done]), late.signal).catch(() => {
      this.#log.warn("registry was closed while it was read", {
        registry: this.name,
        within: `${CLOSING} ms`,
      });
    });
    timer.cancel();
    await this.#backend.close?.();
  }

  #open(doing: string): void {
    if (this.#closed !== undefined) throw this.#isClosed(doing);
  }

  #isClosed(doing: string): MuonError {
    return new MuonError(
      "failed_precondition",
      `The ${this.name} registry is closed: ${doing} cannot be done`,
      { id: "muon.registry" },
    );
  }

  async #read(
    doing: string,
    { services, signal }: {
      readonly services: ReadonlySet<string> | undefined;
      readonly signal: AbortSignal | undefined;
    },
  ): Promise<void> {
    this.#open(doing);
    signal?.throwIfAborted();
    await untilAborted(this.#ending.during(() => this.#refresh(services)), signal);
  }

  /**
   * Reads the backend. A read in progress may have missed the latest changes, so another one follows, shared by all
   * callers that wait.
   */
  #refresh(services: ReadonlySet<string> | undefined): Promise<void> {
    if (this.#looking === undefined) {
      return this.#looking = this.#look(services).finally(() => this.#looking = undefined);
    }
    if (this.#lookNext === undefined) {
      const done = this.#looking.catch(() => {}).then(() => {
        const { services } = this.#lookNext!;
        this.#lookNext = undefined;
        return this.#refresh(services);
      });
      this.#lookNext = { done, services };
    } else this.#lookNext.services = union(this.#lookNext.services, services);
    return this.#lookNext.done;
  }

  async #look(asked: ReadonlySet<string> | undefined): Promise<void> {
    const watched = this.#hub.watched();
    const services = union(asked, watched.has(undefined) ? undefined : watched as ReadonlySet<string>);
    try {
      const records = await this.#backend.look(services);
      const found = { services: services === undefined ? "" : JSON.stringify([...services].sort()), records };
      const anew = this.#backend.anew ?? false;
      if (anew || !sameLook(found, this.#found)) {
        const usable = usableRecords(records, { from: this.#backend, log: this.#log });
        this.#hub.replace(mergeRecords(usable), { anew, services });
      }
      this.#found = found;
      this.#awaySince = undefined;
    } catch (error) {
      // Without a watch there is no next read that could reset it.
      if (this.#watched) this.#awaySince ??= this.#clock.now();
      throw error;
    }
  }

  #begin(): void {
    this.#watched = true;
    this.#failing = false;
    this.#backend.watched?.(() => this.#gather());
    this.#schedule();
  }

  #end(): void {
    this.#watched = false;
    this.#awaySince = undefined;
    this.#polling?.cancel();
    this.#gathering?.cancel();
    this.#polling = this.#gathering = undefined;
    this.#backend.unwatched?.();
  }

  #schedule(): void {
    this.#polling?.cancel();
    this.#polling = this.#clock.after(this.#poll, () => {
      void this.#tick().then(() => {
        if (this.#watched) this.#schedule();
      });
    });
  }

  /** Reads the backend for the watches. */
  async #tick(): Promise<void> {
    try {
      await this.#refresh(new Set());
      if (this.#failing) this.#log.info("registry can be read again", { registry: this.name });
      this.#failing = false;
    } catch (error) {
      if (!this.#failing) {
        this.#log.warn("registry cannot be read; known nodes are kept", { registry: this.name, error });
      }
      this.#failing = true;
    }
  }

  #gather(): void {
    if (!this.#watched || this.#gathering !== undefined) return;
    this.#gathering = this.#clock.after(GATHER, () => {
      this.#gathering = undefined;
      void this.#tick();
    });
  }
}

/** `undefined` stands for all. */
function union(
  a: ReadonlySet<string> | undefined,
  b: ReadonlySet<string> | undefined,
): ReadonlySet<string> | undefined {
  return a === undefined || b === undefined ? undefined : new Set([...a, ...b]);
}

type Found = { readonly services: string; readonly records: readonly ServiceRecord[] };

function sameLook(a: Found, b: Found | undefined): boolean {
  return a.services === b?.services && a.records.length === b.records.length &&
    a.records.every((record, i) => record === b.records[i]);
}
