/**
 * A store that calls a service.
 *
 * @module
 */

import type { Client } from "../../runtime/model/call.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Limits } from "../../runtime/model/policy.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { Kv, KvAbilities, KvChange, KvEntry, KvListOptions, KvOptions, KvStep } from "../store/kv.ts";
import type { StoreMethods } from "./service_methods.ts";
import { Watches } from "../store/watches.ts";

/** Room for everything in a message but the value, in bytes. */
const FRAME = 4_096;
/** How long the edge remembers what the store of a service can do, in ms. */
export const ABILITIES = 60_000;

/** Options of {@link ServiceKv}. */
export interface ServiceKvOptions {
  /** What the store of the service can do. */
  readonly can: KvAbilities;
  /** The limits of messages. */
  readonly limits: Limits;
  /** Clock. */
  readonly clock: Clock;
}

/** A store that calls the service `muon.kv` or `muon.db`. */
export class ServiceKv implements Kv {
  readonly name = "muon";
  readonly can: KvAbilities;
  readonly #client: Client<StoreMethods>;
  readonly #watches: Watches;

  constructor(client: Client<StoreMethods>, { can, limits, clock }: ServiceKvOptions) {
    this.can = { ...can, maxValue: Math.min(can.maxValue, limits.maxMessage - FRAME) };
    this.#client = client;
    this.#watches = new Watches(clock, { keepsAlive: true });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return await this.#client.get({ key }, withSignal(options)).catch(rethrow) ?? undefined;
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    return (await this.#client.commit({ steps }, withSignal(options)).catch(rethrow)).revision ?? undefined;
  }

  async *list(
    prefix: string,
    { after, before, limit, signal }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    const range = Object.entries({ after, before, limit }).filter(([, value]) => value !== undefined);
    try {
      yield* this.#client.list({ prefix, ...Object.fromEntries(range) }, withSignal({ signal }));
    } catch (error) {
      rethrow(error);
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run(({ signal }) => this.#follow(prefix, signal), options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    return Promise.resolve();
  }

  async *#follow(prefix: string, signal: AbortSignal): AsyncGenerator<KvChange, void> {
    const parts: KvEntry[] = [];
    try {
      for await (const change of this.#client.watch({ prefix }, { signal })) {
        if (change.type === "part") parts.push(change.entry);
        else yield change.type === "sync" ? { type: "sync", entries: parts.splice(0) } : change;
      }
    } catch (error) {
      rethrow(error);
    }
  }
}

/** Returns the options of a call. */
export function withSignal({ signal }: KvOptions = {}): { readonly signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}

/** Throws the error of a call. A service that does not run is a store that is unavailable. */
export function rethrow(cause: unknown): never {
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
