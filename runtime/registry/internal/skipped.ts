/**
 * Logs the invalid records that a registry skips when it reads records that other programs have written.
 *
 * @module
 */

import { messageOf } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";

/** Maximum number of skipped records that are remembered as already logged. */
const MAX_REMEMBERED_RECORDS = 1_000;

/** Logs each invalid record once, however often it is read. */
export class SkippedRecordLog {
  readonly #registry: string;
  readonly #log: Logger;
  readonly #logged = new Set<string>();

  constructor(registry: string, log: Logger) {
    this.#registry = registry;
    this.#log = log;
  }

  /**
   * Logs that a record is skipped, unless that was logged before. `record` says where the record is. Returns an empty
   * list, which callers use in place of the record.
   */
  logOnce(record: string, error: unknown): never[] {
    if (!this.#logged.has(record)) {
      if (this.#logged.size === MAX_REMEMBERED_RECORDS) this.#logged.clear();
      this.#logged.add(record);
      this.#log.warn("registry record is skipped", {
        registry: this.#registry,
        record,
        why: messageOf(error),
      });
    }
    return [];
  }
}
