/**
 * Lets concurrent calls share one load, which is a run of the handler after a cache miss.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";

/** How long calls wait for another call's run of the handler before one of them starts a new run, in ms. */
export const SHARED_LOAD_TIMEOUT = 30_000;
/** On the edge, the interval at which a request polls for the result of another request's load, in ms. */
const POLL_INTERVAL = 10;
/** A load that fails within this many ms of its deadline may have failed because of the deadline. */
const DEADLINE_MARGIN = 10;

/**
 * The result of a load, for the calls that waited for it. If it has neither a response nor an error, each of those
 * calls runs the handler itself.
 */
export interface SharedLoadResult {
  /** The encoded response. */
  readonly response?: Uint8Array | undefined;
  /** What the handler threw. */
  readonly error?: unknown;
}

interface Load {
  /**
   * When other calls stop waiting for this load, in ms on the monotonic clock. The limit is needed because workerd may
   * end a request at any point, so a load may never report its end.
   */
  readonly until: number;
  readonly wakeCallbacks: Set<() => void>;
  result?: SharedLoadResult | "abandoned";
}

/** Tracks the running loads of one method, so that concurrent calls with the same key share one run of the handler. */
export class SharedLoads {
  readonly #clock: Clock;
  readonly #usesPolling: boolean;
  readonly #runningLoadsByKey = new Map<string, Load>();

  /**
   * @param options `polls`: whether waiting calls poll for the result instead of being woken. On workerd, one request
   *   may not wake another.
   */
  constructor(clock: Clock, { polls }: { readonly polls: boolean }) {
    this.#clock = clock;
    this.#usesPolling = polls;
  }

  /**
   * Returns the result of the load that is running for a key, or runs `load` if there is none. If the call that started
   * a load is cancelled, one of the waiting calls starts the next load.
   *
   * @param load Runs the handler. It must not reject.
   */
  async share(
    key: string,
    context: Context,
    load: () => Promise<SharedLoadResult>,
  ): Promise<SharedLoadResult> {
    for (;;) {
      const runningLoad = this.#runningLoadsByKey.get(key);
      if (runningLoad === undefined || runningLoad.until <= this.#clock.now()) {
        return await this.#run(key, context, load);
      }
      while (runningLoad.result === undefined && runningLoad.until > this.#clock.now()) {
        await this.#waitForLoad(runningLoad, context.signal);
      }
      if (typeof runningLoad.result === "object") return runningLoad.result;
    }
  }

  async #run(
    key: string,
    context: Context,
    run: () => Promise<SharedLoadResult>,
  ): Promise<SharedLoadResult> {
    const load: Load = {
      until: this.#clock.now() + Math.min(SHARED_LOAD_TIMEOUT, context.remaining()),
      wakeCallbacks: new Set(),
    };
    const finish = (result: SharedLoadResult | "abandoned"): void => {
      load.result ??= result;
      if (this.#runningLoadsByKey.get(key) === load) this.#runningLoadsByKey.delete(key);
      for (const wake of load.wakeCallbacks) wake();
    };
    const abandon = (): void => finish("abandoned");
    this.#runningLoadsByKey.set(key, load);
    context.signal.addEventListener("abort", abandon);
    const result = await run();
    context.signal.removeEventListener("abort", abandon);
    finish(isAbortedOrOutOfTime(context) ? "abandoned" : result);
    return result;
  }

  async #waitForLoad(load: Load, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const delayMs = this.#usesPolling
      ? POLL_INTERVAL
      : Math.max(0, Math.ceil(load.until - this.#clock.now()));
    const timer = this.#clock.after(delayMs, resolve, { background: false });
    if (!this.#usesPolling) load.wakeCallbacks.add(resolve);
    try {
      await untilAborted(promise, signal);
    } finally {
      timer.cancel();
      load.wakeCallbacks.delete(resolve);
    }
  }
}

/**
 * Whether the call is aborted or has almost reached its deadline. The handler may then have failed, or returned a
 * partial result, for that reason.
 */
export function isAbortedOrOutOfTime(context: Context): boolean {
  return context.signal.aborted || context.remaining() <= DEADLINE_MARGIN;
}
