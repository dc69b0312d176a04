/**
 * Removes files that dead processes have left in the directory of the `file` registry.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { Logger } from "../../system/log.ts";
import type { Files } from "../../system/platform.ts";
import { decodeRecord, NewerFormatError } from "../stored/format.ts";

/** Shortest time for which nobody has renewed a record that is removed, in ms. */
export const SWEEP_AFTER = 3_600_000;

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** The registry's directory. */
  readonly path: string;
  /** The machine's files. */
  readonly files: Files;
  /** Time. */
  readonly clock: Clock;
  /** Logs what is removed. */
  readonly log: Logger;
}

interface Seen {
  /** Differs when the file has been written again. */
  readonly stamp: string;
  /** Since when it has been seen unchanged, on the steady clock. */
  readonly since: number;
}

/**
 * Removes a file once it was seen unchanged for an hour, and for its node's time to live. Living processes renew their
 * records more often, and write endpoints again each hour. Wall clocks play no part, so that a clock which is set
 * removes no living node. Files that cannot be read as the registry's are never touched.
 */
export class Sweeper {
  readonly #options: SweeperOptions;
  #seen = new Map<string, Seen>();

  constructor(options: SweeperOptions) {
    this.#options = options;
  }

  /** Looks at all files. Call it again and again: the first call removes nothing. */
  async sweep(): Promise<void> {
    const { path, files } = this.#options;
    const before = this.#seen;
    this.#seen = new Map();
    const used = new Set<string | undefined>();
    let unsure = false;
    const records = new Set((await files.list(path)).filter((file) => file.endsWith(".json")));
    for (const file of records) {
      const name = file.slice(0, -5);
      const bytes = await files.read(`${path}/${file}`);
      if (bytes === undefined) continue;
      try {
        const { ttl, endpoints } = decodeRecord(name, bytes);
        const renewal = `${path}/renewals/${file}`;
        const renewed = await this.#see(renewal, before);
        const unchanged = Math.min(await this.#see(`${path}/${file}`, before), renewed);
        if (unchanged < Math.max(ttl, SWEEP_AFTER)) used.add(endpoints);
        else {
          await this.#remove(`${path}/${file}`);
          await this.#remove(renewal);
        }
      } catch (error) {
        const isDamaged = error instanceof TypeError || error instanceof SyntaxError;
        unsure ||= error instanceof NewerFormatError || !isDamaged;
      }
    }
    // A record of a later release, or one that could not be checked, may need any of the other files.
    if (unsure) return;
    const abandoned = [
      ...(await files.list(`${path}/endpoints`)).filter((file) => !used.has(file.slice(0, -5)))
        .map((file) => `endpoints/${file}`),
      ...(await files.list(`${path}/renewals`)).filter((file) => !records.has(file))
        .map((file) => `renewals/${file}`),
    ];
    for (const file of abandoned) {
      if (await this.#see(`${path}/${file}`, before) >= SWEEP_AFTER) await this.#remove(`${path}/${file}`);
    }
  }

  /** For how long a file has been seen unchanged, in ms; `Infinity` if there is none. */
  async #see(file: string, before: ReadonlyMap<string, Seen>): Promise<number> {
    const { files, clock } = this.#options;
    const info = await files.stat(file);
    if (info === undefined) return Infinity;
    const stamp = `${info.identity} ${info.modified}`;
    const now = clock.now();
    const known = before.get(file);
    const seen = known?.stamp === stamp ? known : { stamp, since: now };
    this.#seen.set(file, seen);
    return now - seen.since;
  }

  async #remove(file: string): Promise<void> {
    const { files, log } = this.#options;
    await files.remove(file);
    log.debug("removed a registry file of a dead process", { file });
  }
}
