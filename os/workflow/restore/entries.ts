/**
 * Reads and writes the store entries of a workflow after a restore from a backup, while no node is running.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { RunStore } from "../store/run_store.ts";

const PAGE_SIZE = 64;

/** The store entries of one workflow that are being checked and repaired. */
export class RestoredEntries {
  readonly runs: RunStore;
  /** The number of repairs so far, which is one for each commit. */
  repairs = 0;
  readonly #signal: AbortSignal;

  constructor(runs: RunStore, signal: AbortSignal) {
    this.runs = runs;
    this.#signal = signal;
  }

  /** Yields the entries under a prefix, one page at a time. */
  async *pages(prefix: string): AsyncIterable<readonly KvEntry[]> {
    let afterKey: string | undefined;
    for (;;) {
      this.#signal.throwIfAborted();
      const page = await this.runs.list(prefix, { after: afterKey, limit: PAGE_SIZE });
      yield page;
      if (page.length < PAGE_SIZE) return;
      afterKey = page.at(-1)!.key;
    }
  }

  /** Returns the entries under a prefix. */
  async all(prefix: string): Promise<KvEntry[]> {
    return (await Array.fromAsync(this.pages(prefix))).flat();
  }

  /** @throws {MuonError} `aborted`, if an entry has changed since it was read. */
  async commit(...steps: readonly KvStep[]): Promise<void> {
    this.repairs++;
    if (await this.runs.commit(steps) !== undefined) return;
    throw new MuonError("aborted", "A node works on the restored runs: stop the services first", {
      id: WORKFLOW_ERROR_ID,
    });
  }
}
