/**
 * Removes files that dead processes have left in the directory of the `file` registry.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Files } from "../../base/system/platform.ts";
import { decodeRecord, NewerFormatError } from "../stored/format.ts";

/** Minimum time without a renewal after which a record's file is removed, in ms. */
export const SWEEP_AFTER = 3_600_000;

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** The registry's directory. */
  readonly path: string;
  /** The machine's files. */
  readonly files: Files;
  /** Measures how long files stay unchanged. */
  readonly clock: Clock;
  /** Logs what is removed. */
  readonly log: Logger;
}

interface FileObservation {
  /** Identifies the file's version. It changes whenever the file is rewritten. */
  readonly stamp: string;
  /** When this version of the file was first seen, on the monotonic clock. */
  readonly firstSeenAt: number;
}

/**
 * Removes a file once the file has been seen unchanged for an hour, and for at least its node's time to live. Running
 * processes renew their records more often, and rewrite their endpoints every hour. No wall clock is used, so setting
 * the clock cannot remove a live node. Files that cannot be parsed as registry files are never touched.
 */
export class Sweeper {
  readonly #options: SweeperOptions;
  #observations = new Map<string, FileObservation>();

  constructor(options: SweeperOptions) {
    this.#options = options;
  }

  /** Scans all files, and removes the abandoned ones. Call this method periodically: the first call removes nothing. */
  async sweep(): Promise<void> {
    const { path, files } = this.#options;
    const previousObservations = this.#observations;
    this.#observations = new Map();
    const usedEndpointFiles = new Set<string | undefined>();
    let hasUncheckedRecord = false;
    const recordFiles = new Set((await files.list(path)).filter((file) => file.endsWith(".json")));
    for (const file of recordFiles) {
      const name = file.slice(0, -5);
      const bytes = await files.read(`${path}/${file}`);
      if (bytes === undefined) continue;
      try {
        const { ttl, endpoints } = decodeRecord(name, bytes);
        const renewalPath = `${path}/renewals/${file}`;
        const renewalUnchangedFor = await this.#unchangedDuration(renewalPath, previousObservations);
        const unchangedFor = Math.min(
          await this.#unchangedDuration(`${path}/${file}`, previousObservations),
          renewalUnchangedFor,
        );
        if (unchangedFor < Math.max(ttl, SWEEP_AFTER)) usedEndpointFiles.add(endpoints);
        else {
          await this.#removeFile(`${path}/${file}`);
          await this.#removeFile(renewalPath);
        }
      } catch (error) {
        const isDamaged = error instanceof TypeError || error instanceof SyntaxError;
        hasUncheckedRecord ||= error instanceof NewerFormatError || !isDamaged;
      }
    }
    // Keep all other files if a record is from a later release or could not be checked, because that record may need
    // any of them.
    if (hasUncheckedRecord) return;
    const abandonedFiles = [
      ...(await files.list(`${path}/endpoints`)).filter((file) => !usedEndpointFiles.has(file.slice(0, -5)))
        .map((file) => `endpoints/${file}`),
      ...(await files.list(`${path}/renewals`)).filter((file) => !recordFiles.has(file))
        .map((file) => `renewals/${file}`),
    ];
    for (const file of abandonedFiles) {
      if (await this.#unchangedDuration(`${path}/${file}`, previousObservations) >= SWEEP_AFTER) {
        await this.#removeFile(`${path}/${file}`);
      }
    }
  }

  /**
   * Records the current version of a file, and returns how long the file has been seen unchanged, in ms. Returns
   * `Infinity` if the file does not exist.
   */
  async #unchangedDuration(
    file: string,
    previousObservations: ReadonlyMap<string, FileObservation>,
  ): Promise<number> {
    const { files, clock } = this.#options;
    const info = await files.stat(file);
    if (info === undefined) return Infinity;
    const stamp = `${info.identity} ${info.modified}`;
    const now = clock.now();
    const previousObservation = previousObservations.get(file);
    const observation = previousObservation?.stamp === stamp
      ? previousObservation
      : { stamp, firstSeenAt: now };
    this.#observations.set(file, observation);
    return now - observation.firstSeenAt;
  }

  async #removeFile(file: string): Promise<void> {
    const { files, log } = this.#options;
    await files.remove(file);
    log.debug("removed a registry file of a dead process", { file });
  }
}
