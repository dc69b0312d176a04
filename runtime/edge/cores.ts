/**
 * Gives each invocation the {@link EdgeCore} that was started with the same variables and bindings.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import type { EdgeCore } from "./core.ts";
import { WatchedEnvironment } from "./environment.ts";
import type { EdgeEnvironment } from "./options.ts";
import { SecretReader } from "./stored_secrets.ts";
import type { WaitUntil } from "./invocation.ts";

/**
 * The maximum number of cores that an isolate retains. More than one is needed if environments alternate, for example
 * because a library wraps only the Worker's own environment.
 */
const MAX_CORES = 4;

/** Starts a core. */
export type StartCore = (environment: WatchedEnvironment, waitUntil: WaitUntil) => Promise<EdgeCore>;

interface StartedCore {
  readonly watched: WatchedEnvironment;
  readonly core: Promise<EdgeCore>;
}

/** The cores of an isolate, one for each distinct environment. Nearly always, there is only one. */
export class Cores {
  readonly #start: StartCore;
  readonly #secrets: SecretReader;
  /** The cores that were started, newest first. */
  #started: readonly StartedCore[] = [];

  constructor(start: StartCore, clock: Clock) {
    this.#start = start;
    this.#secrets = new SecretReader(clock);
  }

  /**
   * Returns the core for an environment, and starts a core if there is none. If the start fails, the next call tries
   * again.
   */
  async of(environment: EdgeEnvironment, waitUntil: WaitUntil): Promise<EdgeCore> {
    const secrets = await this.#secrets.read(environment);
    let changedName: string | undefined;
    for (const { watched, core } of this.#started) {
      const difference = watched.differenceTo(environment, secrets);
      if (difference === undefined) {
        watched.latest = environment;
        return await core;
      }
      changedName ??= difference;
    }
    const watched = new WatchedEnvironment(environment, secrets);
    const core = this.#start(watched, waitUntil);
    this.#started = [{ watched, core }, ...this.#started].slice(0, MAX_CORES);
    // Keep the start running after this request ends, because other requests may be waiting for it.
    waitUntil(core.catch(() => this.#started = this.#started.filter((entry) => entry.core !== core)));
    const started = await core;
    if (changedName !== undefined) {
      started.parts.log.info("started again, because env has changed", { changed: changedName });
    }
    return started;
  }
}
