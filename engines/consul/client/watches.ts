/**
 * Watches any number of Consul queries over a few connections. Connections are scarce: each blocking query holds one,
 * and an agent allows only 200 for all processes of a host together.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { SharedWatch } from "../../shared/shared_watch.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { ConsulClient, ConsulResponse } from "./consul.ts";

/**
 * The minimum time between two blocking queries, in ms. A shared query multiplies it by the number of its readers.
 * Without this pause, a busy server would respond to each query at once.
 */
const QUERY_INTERVAL = 20;
/** The upper limit of the pause between two blocking queries, in ms, however many readers share the query. */
const MAX_QUERY_INTERVAL = 1_000;

/** Options of {@link ConsulWatches}. */
export interface ConsulWatchesOptions {
  /**
   * The paths of queries that together detect any change: whenever something watched changes, at least one of them gets
   * a new index.
   */
  readonly anyChange: readonly string[];
  /** The clock for the pauses between queries. */
  readonly clock: Clock;
}

/**
 * Watches the results of queries. The first watch has a blocking query of its own. Further watches share the queries
 * that wait for any change, and read their results again after each change.
 */
export class ConsulWatches {
  readonly #client: ConsulClient;
  readonly #clock: Clock;
  readonly #sharedWatch: SharedWatch<number>;
  #hasDedicatedQuery = false;

  constructor(client: ConsulClient, { anyChange, clock }: ConsulWatchesOptions) {
    this.#client = client;
    this.#clock = clock;
    this.#sharedWatch = new SharedWatch((report, signal) => {
      const indexes = new Map<string, number>();
      const getQueryInterval = (): number =>
        Math.min(QUERY_INTERVAL * this.#sharedWatch.readers, MAX_QUERY_INTERVAL);
      return Promise.all(anyChange.map(async (path) => {
        for await (const { index } of this.#watchBlocking(path, { signal, pause: getQueryInterval })) {
          indexes.set(path, index);
          if (indexes.size === anyChange.length) report(Math.max(...indexes.values()));
        }
      }));
    });
  }

  /**
   * Yields Consul's index once the watch is established, so that no later change can be missed, and again after each
   * change.
   */
  anyChange(signal: AbortSignal): AsyncIterable<number> {
    return this.#sharedWatch.values(signal);
  }

  /** Yields the result of a query, and yields it again whenever its index changes. The path must contain a `?`. */
  async *results<T>(path: string, signal: AbortSignal): AsyncGenerator<ConsulResponse<T>, void> {
    if (this.#hasDedicatedQuery) return yield* this.#watchShared<T>(path, signal);
    this.#hasDedicatedQuery = true;
    try {
      yield* this.#watchBlocking<T>(path, { signal });
    } finally {
      this.#hasDedicatedQuery = false;
    }
  }

  async *#watchShared<T>(path: string, signal: AbortSignal): AsyncGenerator<ConsulResponse<T>, void> {
    let lastConsulIndex: number | undefined;
    try {
      for await (const _ of this.anyChange(signal)) {
        const response = await this.#client.get<T>(path, { signal });
        if (response.index !== lastConsulIndex) yield response;
        lastConsulIndex = response.index;
      }
    } catch (error) {
      // Fall back to a dedicated blocking query: the token may permit this query, but not the wider shared queries.
      if (failureOf(error) !== "denied") throw error;
      yield* this.#watchBlocking<T>(path, { signal });
    }
  }

  async *#watchBlocking<T>(
    path: string,
    { signal, pause: getQueryInterval = () => QUERY_INTERVAL }: {
      readonly signal: AbortSignal;
      readonly pause?: () => number;
    },
  ): AsyncGenerator<ConsulResponse<T>, never> {
    let response = await this.#client.get<T>(path, { signal });
    yield response;
    for (;;) {
      const startedAt = this.#clock.now();
      const { index } = response;
      response = await this.#client.blockingQuery<T>(path, { index, signal });
      if (response.index !== index) yield response;
      const remainingDelay = startedAt + getQueryInterval() - this.#clock.now();
      if (remainingDelay > 0) await sleep(this.#clock, remainingDelay, { signal });
    }
  }
}
