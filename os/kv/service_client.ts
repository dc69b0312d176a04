/**
 * A store that forwards its operations to the service `muon.kv` or `muon.db`.
 *
 * @module
 */

import type { Client } from "../../runtime/base/model/call.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Limits } from "../../runtime/base/model/policy.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Kv, KvAbilities, KvChange, KvEntry, KvListOptions, KvOptions, KvStep } from "../store/kv.ts";
import type { StoreMethods } from "./service_methods.ts";
import { WatchRunner } from "../store/driver.ts";

/** The number of bytes in a message that are reserved for everything except the value. */
const MESSAGE_OVERHEAD_BYTES = 4_096;
/** How long an edge isolate caches the abilities of a service's store, in ms. */
export const ABILITIES_CACHE_TTL = 60_000;

/** Options of {@link ServiceKv}. */
export interface ServiceKvOptions {
  /** The abilities of the store behind the service. */
  readonly can: KvAbilities;
  /** The size limits of messages. */
  readonly limits: Limits;
  /** The clock that times the retries of watches. */
  readonly clock: Clock;
}

/** A store that calls the service `muon.kv` or `muon.db`. */
export class ServiceKv implements Kv {
  readonly name = "muon";
  readonly can: KvAbilities;
  readonly #client: Client<StoreMethods>;
  readonly #watches: WatchRunner;

  constructor(client: Client<StoreMethods>, { can, limits, clock }: ServiceKvOptions) {
    this.can = { ...can, maxValue: Math.min(can.maxValue, limits.maxMessage - MESSAGE_OVERHEAD_BYTES) };
    this.#client = client;
    this.#watches = new WatchRunner(clock, { keepsAlive: true });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const input = options?.withExpiry ? { key, withExpiry: true } : { key };
    return await this.#client.get(input, callOptionsOf(options)).catch(rethrowAsStoreError) ?? undefined;
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    return (await this.#client.commit({ steps }, callOptionsOf(options)).catch(rethrowAsStoreError))
      .revision ?? undefined;
  }

  async *list(
    prefix: string,
    { after, before, limit, signal }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    const range = Object.entries({ after, before, limit }).filter(([, value]) => value !== undefined);
    try {
      yield* this.#client.list({ prefix, ...Object.fromEntries(range) }, callOptionsOf({ signal }));
    } catch (error) {
      rethrowAsStoreError(error);
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run(({ signal }) => this.#streamChanges(prefix, signal), options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    return Promise.resolve();
  }

  async *#streamChanges(prefix: string, signal: AbortSignal): AsyncGenerator<KvChange, void> {
    const syncEntries: KvEntry[] = [];
    try {
      for await (const change of this.#client.watch({ prefix }, { signal })) {
        if (change.type === "part") syncEntries.push(change.entry);
        else yield change.type === "sync" ? { type: "sync", entries: syncEntries.splice(0) } : change;
      }
    } catch (error) {
      rethrowAsStoreError(error);
    }
  }
}

/** Converts the options of a store operation into the options of a service call. */
export function callOptionsOf({ signal }: KvOptions = {}): { readonly signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}

/**
 * Rethrows the error of a service call. If the service is not running or unreachable, the error says that the store is
 * unavailable.
 */
export function rethrowAsStoreError(cause: unknown): never {
  if (!(cause instanceof MuonError) || cause.status !== "not_found" && cause.status !== "unavailable") {
    throw cause;
  }
  throw new MuonError(
    "unavailable",
    `The store muon: cannot be reached. Does "muon os" run? ${cause.detail}`,
    {
      id: "muon.kv",
      cause,
    },
  );
}
