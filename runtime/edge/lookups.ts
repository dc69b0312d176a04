/**
 * The records that an isolate has looked up. Nothing can watch a registry between requests, so each request gets a view
 * of this cache, which it refreshes for the next ones.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry, RegistryEvent, WatchOptions } from "../registry/registry.ts";
import { type Clock, sleep } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import { untilAborted } from "../util/async.ts";
import type { OsLink } from "./os_link.ts";
import type { WaitUntil } from "./visit.ts";

/** How long records are used without a new read, in ms. */
export const FRESH = 5_000;
/** The same after a call to the service has failed, as its node may no longer be ready. */
const FRESH_AFTER_FAILURE = 1_000;
/** How long they are used while they are read again, in ms. Older ones are used only if the registry is away. */
export const USABLE = 60_000;
/** How long after its start a read holds up other requests whose records are too old, in ms. */
const SHARED_WAIT = 1_000;
/** Most services whose records are kept. */
const MOST = 1_000;

/** Options of {@link Lookups}. */
export interface LookupsOptions {
  /** The registry; `undefined`: there is none. */
  readonly registry: Registry | undefined;
  /** Why the chosen registry could not be created. */
  readonly problem: string | undefined;
  /** Returns the records of a service of this module, which is called without the network. Other names have none. */
  readonly own: (name: string) => ServiceRecord[];
  /** Finds the services of `muon os` that are not called at their registered addresses. */
  readonly os: Pick<OsLink, "find">;
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
}

interface Known {
  readonly records: ServiceRecord[];
  /** When they were read. */
  readonly at: number;
  /** When a read was last begun. */
  asked: number;
  /** Whether a call to the service has failed since then. */
  hasFailed?: boolean;
  /** The result of that read, or these records if it has failed. */
  reading?: Promise<ServiceRecord[]>;
}

/** Caches the records of services. */
export class Lookups {
  readonly #options: LookupsOptions;
  readonly #known = new Map<string, Known>();

  constructor(options: LookupsOptions) {
    this.#options = options;
  }

  /** Returns the registry as one request uses it. Its watches poll the cache, and `getService` asks the server. */
  view(waitUntil: WaitUntil): Registry {
    const { registry: real } = this.#options;
    return {
      name: real?.name ?? "none",
      namespace: real?.namespace,
      address: real?.address,
      readOnly: real?.readOnly,
      weighted: real?.weighted,
      register: async (record, options) => await this.#registry(record.name).register(record, options),
      deregister: async (record) => await this.#registry(record.name).deregister(record),
      getService: async (name, { signal } = {}) =>
        this.#own(name) ?? await untilAborted(this.#read(name, waitUntil), signal),
      listServices: async (options) => await real?.listServices(options) ?? [],
      watch: (options = {}) =>
        options.service === undefined ? this.#registry("*").watch(options) : this.#watch(options, waitUntil),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }

  /** Returns the records of a service, from the cache if it has recent ones. */
  async find(name: string, waitUntil: WaitUntil): Promise<ServiceRecord[]> {
    const own = this.#own(name);
    if (own !== undefined) return own;
    const { clock, log } = this.#options;
    const known = this.#known.get(name);
    if (known === undefined || known.records.length === 0) return await this.#read(name, waitUntil);
    const now = clock.now();
    const isUsable = now - known.at < USABLE;
    const fresh = known.hasFailed ? FRESH_AFTER_FAILURE : FRESH;
    if (now - known.asked < fresh) return isUsable ? known.records : await this.#joinRead(known);
    known.asked = now;
    known.hasFailed = false;
    known.reading = this.#read(name, waitUntil).catch((error) => {
      log.warn("registry is unreachable; known nodes are kept", { service: name, error });
      return known.records;
    });
    return isUsable ? known.records : await known.reading;
  }

  /** Notes that a call to a service has failed, so that its records are read again sooner. */
  callFailed(name: string): void {
    const known = this.#known.get(name);
    if (known !== undefined) known.hasFailed = true;
  }

  /** Waits for the read that another request has begun. The wait is short, or a silent registry would stall every request. */
  async #joinRead({ records, asked, reading }: Known): Promise<ServiceRecord[]> {
    const { clock } = this.#options;
    const left = asked + SHARED_WAIT - clock.now();
    if (left <= 0) return records;
    const late = Promise.withResolvers<ServiceRecord[]>();
    const timer = clock.after(left, () => late.resolve(records));
    return await Promise.race([reading!, late.promise]).finally(() => timer.cancel());
  }

  async *#watch(
    { service, signal }: WatchOptions,
    waitUntil: WaitUntil,
  ): AsyncGenerator<RegistryEvent, void> {
    for (let told; !signal?.aborted;) {
      const services = await this.find(service!, waitUntil);
      if (services !== told) yield { type: "sync", services: told = services };
      await sleep(this.#options.clock, FRESH, { signal, background: true }).catch(() => {});
    }
  }

  /** The request stays until the read has ended, as the registry may share it with other requests. */
  #read(name: string, waitUntil: WaitUntil): Promise<ServiceRecord[]> {
    const registry = this.#registry(name);
    const finding = this.#options.os.find(name).then((found) => found ?? registry.getService(name));
    const reading = finding.then((records) => {
      const at = this.#options.clock.now();
      if (this.#known.size >= MOST) this.#known.clear();
      this.#known.set(name, { records, at, asked: at });
      return records;
    });
    waitUntil(reading.catch(() => {}));
    return reading;
  }

  #own(name: string): ServiceRecord[] | undefined {
    const own = this.#options.own(name);
    return own.length > 0 ? own : undefined;
  }

  #registry(service: string): Registry {
    const { registry, problem } = this.#options;
    if (registry !== undefined) return registry;
    const why = problem ??
      'edge was given no registry. Give it MUON_REGISTRY or the option "registry", or the call the option "address"';
    throw new MuonError("failed_precondition", why, {
      id: "muon.selector",
      where: { service },
      notProcessed: true,
    });
  }
}
