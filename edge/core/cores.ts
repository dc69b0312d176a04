/**
 * Gives each invocation the {@link EdgeCore} that was started with the same variables and bindings.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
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
  readonly #secretReader: SecretReader;
  /** The cores that were started, newest first. */
  #startedCores: readonly StartedCore[] = [];

  constructor(start: StartCore, clock: Clock) {
    this.#start = start;
    this.#secretReader = new SecretReader(clock);
  }

  /**
   * Returns the core for an environment, and starts a core if there is none. If the start fails, the next call tries
   * again.
   */
  async of(environment: EdgeEnvironment, waitUntil: WaitUntil): Promise<EdgeCore> {
    const secrets = await this.#secretReader.read(environment);
    let changedName: string | undefined;
    for (const { watched: watchedEnvironment, core: pendingCore } of this.#startedCores) {
      const differingVariableName = watchedEnvironment.differenceTo(environment, secrets);
      if (differingVariableName === undefined) {
        watchedEnvironment.latest = environment;
        return await pendingCore;
      }
      changedName ??= differingVariableName;
    }
    const watchedEnvironment = new WatchedEnvironment(environment, secrets);
    const pendingCore = this.#start(watchedEnvironment, waitUntil);
    this.#startedCores = [{ watched: watchedEnvironment, core: pendingCore }, ...this.#startedCores].slice(
      0,
      MAX_CORES,
    );
    // Keep the start running after this request ends, because other requests may be waiting for it.
    waitUntil(
      pendingCore.catch(() =>
        this.#startedCores = this.#startedCores.filter((entry) => entry.core !== pendingCore)
      ),
    );
    const startedCore = await pendingCore;
    if (changedName !== undefined) {
      startedCore.parts.log.info("started again, because env has changed", { changed: changedName });
    }
    return startedCore;
  }
}
