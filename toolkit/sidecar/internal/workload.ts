/**
 * Distinguishes a program that is busy from a program that hangs.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { HealthCheck } from "../health.ts";

/** The timeout of a health check, in ms, if the program is not busy with earlier requests. */
const HEALTH_CHECK_TIMEOUT = 2_000;
/** How long a program may go without responding to any request and still count as busy rather than hung, in ms. */
const MAX_BUSY_SILENCE = 10_000;

/** Tracks the events and calls that the sidecar has sent to its program, and that have no response yet. */
export class Workload {
  readonly #clock: Clock;
  readonly #openRequests = new Set<object>();
  /**
   * Since when the sidecar has been waiting for any response. A request that fails without a response does not reset
   * this time, because new requests would then hide a hang.
   */
  #silentSince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts a request until `end` is called. */
  begin(): { end(result: { readonly answered: boolean }): void } {
    const request = {
      end: ({ answered }: { readonly answered: boolean }): void => {
        this.#openRequests.delete(request);
        if (answered) this.#silentSince = this.#openRequests.size === 0 ? undefined : this.#clock.now();
      },
    };
    this.#openRequests.add(request);
    this.#silentSince ??= this.#clock.now();
    return request;
  }

  /**
   * Runs a health check, and extends its timeout while the program works on earlier requests. The check itself must
   * still pass, because a program may handle events while its check fails or hangs.
   *
   * @param signal Ends the check.
   */
  async check(check: HealthCheck, signal?: AbortSignal): Promise<string | undefined> {
    const earlierRequests = [...this.#openRequests];
    const timeoutController = new AbortController();
    const abortCheck = (): void => timeoutController.abort();
    const startTimer = (): Timer => {
      const isBusy = earlierRequests.some((request) => this.#openRequests.has(request)) &&
        this.#clock.now() - this.#silentSince! < MAX_BUSY_SILENCE;
      return this.#clock.after(HEALTH_CHECK_TIMEOUT, isBusy ? () => timer = startTimer() : abortCheck);
    };
    let timer = startTimer();
    signal?.addEventListener("abort", abortCheck);
    try {
      const problem = await check(timeoutController.signal);
      // An idle program that passes its check is not hanging, even if its last request got no response.
      if (problem === undefined && this.#openRequests.size === 0) this.#silentSince = undefined;
      return problem;
    } finally {
      timer.cancel();
      signal?.removeEventListener("abort", abortCheck);
    }
  }
}
