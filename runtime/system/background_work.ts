/**
 * The work that handlers and routes leave behind, for which a stop waits.
 *
 * @module
 */

import { untilAborted } from "../util/async.ts";
import type { Logger } from "./logger.ts";

/** The promises of `waitUntil` that are not settled. */
export class BackgroundWork {
  readonly #running = new Set<Promise<unknown>>();
  readonly #log: Logger;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Adds work, which must not reject. */
  add(work: Promise<unknown>): void {
    this.#running.add(work);
    void work.then(() => this.#running.delete(work));
  }

  /** Resolves when all work has ended, or with a warning at the signal. */
  async ended(signal: AbortSignal): Promise<void> {
    while (this.#running.size > 0 && !signal.aborted) {
      await untilAborted(Promise.all(this.#running), signal).catch(() => {
        this.#log.warn(
          "the stop does not wait longer for waitUntil, or for a detached context, whose work may have ended",
          { unfinished: this.#running.size },
        );
      });
    }
  }
}
