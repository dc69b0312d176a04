/**
 * Sets the alarms of a Worker's jobs, once for each start of its services. A job has no alarm until it is first woken.
 *
 * @module
 */

import type { EdgeCore } from "../../core/core.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import { isUnavailable } from "../../../os/store/kv.ts";
import { durableObjectsOf } from "./bindings.ts";
import { durableObjectClient } from "./object_client.ts";
import { retryDelayAfter } from "./retry_delays.ts";

/** Makes the Durable Object of a job check whether the job is due. */
export function wakeJob(job: string, { parts }: EdgeCore, environment: EdgeEnvironment): Promise<void> {
  const name = nameIn(parts.options.namespace, `job/${job}`);
  return durableObjectClient(durableObjectsOf(environment, job), name, parts.log)("wake", job);
}

/** Wakes the Durable Objects of all jobs, and remembers whether that has succeeded. */
export class JobWaker {
  readonly #jobNames: readonly string[];
  readonly #core: EdgeCore;
  /** When the first attempt began, and when the next one may begin, in ms on the monotonic clock. */
  #firstAttemptAt: number | undefined;
  #retryAt = -Infinity;
  /** Whether the alarms of all jobs are set. */
  isDone: boolean;

  constructor(jobs: readonly string[], core: EdgeCore) {
    this.#core = core;
    this.#jobNames = jobs;
    this.isDone = jobs.length === 0;
  }

  /**
   * Wakes all jobs now.
   *
   * @throws {MuonError} If a binding is wrong. If a Durable Object does not respond, the error is only logged.
   */
  async wake(environment: EdgeEnvironment): Promise<void> {
    const { system: { clock }, log } = this.#core.parts;
    this.#firstAttemptAt ??= clock.now();
    this.#retryAt = clock.now() + retryDelayAfter(clock.now() - this.#firstAttemptAt);
    try {
      await Promise.all(this.#jobNames.map((job) => wakeJob(job, this.#core, environment)));
      this.isDone = true;
    } catch (error) {
      log.error("the alarms of jobs cannot be set; a later request will try again", { error });
      if (!isUnavailable(error)) throw error;
    }
  }

  /** Wakes all jobs, unless their alarms are already set or the last attempt was too recent. Never rejects. */
  async wakeIfDue(environment: EdgeEnvironment): Promise<void> {
    if (this.isDone || this.#core.parts.system.clock.now() < this.#retryAt) return;
    // Ignore the error, because `wake` has logged it.
    await this.wake(environment).catch(() => {});
  }
}
