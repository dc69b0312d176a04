/**
 * Tells a program that is busy from one that hangs.
 *
 * @module
 */

import type { Clock, Timer } from "../../runtime/system/clock.ts";
import type { HealthCheck } from "./health.ts";

/** Timeout of a check that waits behind no request, in ms. */
const TIMEOUT = 2_000;
/** How long a program may respond to none of its requests, and still count as busy, in ms. */
const SILENCE = 10_000;

/** The events and calls that the sidecar has sent to its program, and that have no response yet. */
export class Workload {
  readonly #clock: Clock;
  readonly #requests = new Set<object>();
  /** Since when a response is due. A request that fails does not reset it, or new ones would hide a hang. */
  #silentSince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts a request until `end` is called. */
  begin(): { end(result: { readonly answered: boolean }): void } {
    const request = {
      end: ({ answered }: { readonly answered: boolean }): void => {
        this.#requests.delete(request);
        if (answered) this.#silentSince = this.#requests.size === 0 ? undefined : this.#clock.now();
      },
    };
    this.#requests.add(request);
    this.#silentSince ??= this.#clock.now();
    return request;
  }

  /**
   * Runs a health check, whose timeout begins anew while the program works on earlier requests. The check must still
   * pass: a program may handle events while its check fails or hangs.
   *
   * @param signal Ends the check.
   */
  async check(check: HealthCheck, signal?: AbortSignal): Promise<string | undefined> {
    const earlier = [...this.#requests];
    const timeout = new AbortController();
    const abort = (): void => timeout.abort();
    const wait = (): Timer => {
      const isBusy = earlier.some((request) => this.#requests.has(request)) &&
        this.#clock.now() - this.#silentSince! < SILENCE;
      return this.#clock.after(TIMEOUT, isBusy ? () => timer = wait() : abort);
    };
    let timer = wait();
    signal?.addEventListener("abort", abort);
    try {
      const problem = await check(timeout.signal);
      // An idle and healthy program does not hang, even if its last request got no response.
      if (problem === undefined && this.#requests.size === 0) this.#silentSince = undefined;
      return problem;
    } finally {
      timer.cancel();
      signal?.removeEventListener("abort", abort);
    }
  }
}
