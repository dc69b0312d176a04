/**
 * Deletes expired rows, because the server has no expiry for documents.
 *
 * @module
 */

import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { LIST_PAGE_ENTRIES } from "../../../os/store/search.ts";
import type { ElasticClient } from "./client.ts";
import { expiredDocumentsQuery } from "./format.ts";
import type { Documents } from "./documents.ts";

/** Time between two deletions of a table's expired rows, in ms. */
const SWEEP_INTERVAL = 60_000;

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** Logs a sweep that has failed. */
  readonly log: Logger;
  /** Provides the clock that decides which rows have expired. */
  readonly system: Pick<System, "clock">;
  /** Aborted when the store closes. */
  readonly closing: AbortSignal;
}

/** Periodically deletes expired rows from each table to which this process has written a row with an expiry. */
export class Sweeper {
  readonly #client: ElasticClient;
  readonly #documents: Documents;
  readonly #options: SweeperOptions;
  readonly #sweepTimers = new Map<string, Timer>();

  constructor(client: ElasticClient, documents: Documents, options: SweeperOptions) {
    this.#client = client;
    this.#documents = documents;
    this.#options = options;
  }

  /** Deletes the expired rows of a table from now on, once a minute. */
  sweepLater(table: string): void {
    if (this.#sweepTimers.has(table) || this.#options.closing.aborted) return;
    const { system: { clock }, log } = this.#options;
    const runSweep = () =>
      this.#deleteExpiredRows(table).catch((error) =>
        log.debug("expired rows were not deleted", { table, error })
      )
        .finally(() => this.#sweepTimers.delete(table) && this.sweepLater(table));
    this.#sweepTimers.set(table, clock.after(SWEEP_INTERVAL, runSweep));
  }

  /** Cancels the sweeps that have not begun. */
  stop(): void {
    for (const timer of this.#sweepTimers.values()) timer.cancel();
  }

  async #deleteExpiredRows(table: string): Promise<void> {
    for (;;) {
      const signal = AbortSignal.any([this.#options.closing]);
      const hits = await this.#documents.search(
        table,
        {
          query: expiredDocumentsQuery(this.#options.system.clock.wall()),
          size: LIST_PAGE_ENTRIES,
          _source: false,
        },
        { signal },
      );
      const bulkDeleteLines = hits.flatMap((hit) =>
        this.#documents.linesOf({ table, id: hit._id, document: null, version: hit })
      );
      if (bulkDeleteLines.length > 0) await this.#client.write(bulkDeleteLines, { signal });
      if (hits.length < LIST_PAGE_ENTRIES) return;
      await this.#documents.refresh(table, signal);
    }
  }
}
