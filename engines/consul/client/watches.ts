/**
 * Watches any number of Consul's queries over a few connections. Each blocking query holds a connection, and an agent
 * allows 200 to all processes of a host together.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { SharedWatch } from "../../../runtime/engine_support/shared_watch.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { ConsulClient, ConsulResponse } from "./consul.ts";

/** Shortest time between two blocking queries for each reader, in ms: a busy server would answer each query at once. */
const REQUERY = 20;
/** The limit of that time, however many readers share the query, in ms. */
const MAX_REQUERY = 1_000;

/** Options of {@link ConsulWatches}. */
export interface ConsulWatchesOptions {
  /** Queries of which at least one gets a new index with each change of anything that is watched. */
  readonly anyChange: readonly string[];
  /** Paces the queries. */
  readonly clock: Clock;
}

/** One watch has a blocking query of its own. Further watches wait together for any change, and then read again. */
export class ConsulWatches {
  readonly #client: ConsulClient;
  readonly #clock: Clock;
  readonly #shared: SharedWatch<number>;
  #hasOwnQuery = false;

  constructor(client: ConsulClient, { anyChange, clock }: ConsulWatchesOptions) {
    this.#client = client;
    this.#clock = clock;
    this.#shared = new SharedWatch((report, signal) => {
      const indexes = new Map<string, number>();
      const pause = (): number => Math.min(REQUERY * this.#shared.readers, MAX_REQUERY);
      return Promise.all(anyChange.map(async (path) => {
        for await (const { index } of this.#block(path, { signal, pause })) {
          indexes.set(path, index);
          if (indexes.size === anyChange.length) report(Math.max(...indexes.values()));
        }
      }));
    });
  }

  /** Yields Consul's index as soon as no change can be missed, and again after any change. */
  anyChange(signal: AbortSignal): AsyncIterable<number> {
    return this.#shared.values(signal);
  }

  /** Yields the result of a query, and again whenever its index moves. The path must have a `?`. */
  async *results<T>(path: string, signal: AbortSignal): AsyncGenerator<ConsulResponse<T>, void> {
    if (this.#hasOwnQuery) return yield* this.#share<T>(path, signal);
    this.#hasOwnQuery = true;
    try {
      yield* this.#block<T>(path, { signal });
    } finally {
      this.#hasOwnQuery = false;
    }
  }

  async *#share<T>(path: string, signal: AbortSignal): AsyncGenerator<ConsulResponse<T>, void> {
    let index: number | undefined;
    try {
      for await (const _ of this.anyChange(signal)) {
        const response = await this.#client.get<T>(path, { signal });
        if (response.index !== index) yield response;
        index = response.index;
      }
    } catch (error) {
      // A token may have the right to this query, and not to the wider queries.
      if (failureOf(error) !== "denied") throw error;
      yield* this.#block<T>(path, { signal });
    }
  }

  async *#block<T>(
    path: string,
    { signal, pause = () => REQUERY }: { readonly signal: AbortSignal; readonly pause?: () => number },
  ): AsyncGenerator<ConsulResponse<T>, never> {
    let response = await this.#client.get<T>(path, { signal });
    yield response;
    for (;;) {
      const began = this.#clock.now();
      const { index } = response;
      response = await this.#client.block<T>(path, { index, signal });
      if (response.index !== index) yield response;
      const wait = began + pause() - this.#clock.now();
      if (wait > 0) await sleep(this.#clock, wait, { signal });
    }
  }
}
