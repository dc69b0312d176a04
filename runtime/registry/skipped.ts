/**
 * Reads records that other programs have written, and leaves out those that are invalid.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { Logger } from "../system/log.ts";

/** How many problems are remembered. */
const REMEMBERED = 1_000;

/** Logs each invalid record once, however often it is read. */
export class Skipped {
  readonly #registry: string;
  readonly #log: Logger;
  readonly #logged = new Set<string>();

  constructor(registry: string, log: Logger) {
    this.#registry = registry;
    this.#log = log;
  }

  /** Notes that the record at a place cannot be used. Returns no records. */
  note(record: string, error: unknown): never[] {
    if (!this.#logged.has(record)) {
      if (this.#logged.size === REMEMBERED) this.#logged.clear();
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
