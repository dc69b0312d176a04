/**
 * Lets concurrent calls share one run of a handler.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import type { CallerFields, Varies } from "./caller.ts";

/** How long calls wait for a load before one of them begins another, in ms. */
export const LOAD_WAIT = 30_000;
/** Pause between two looks at another request's load on the edge, in ms. */
const POLL = 10;
/** A load that fails this many ms before its deadline may have failed because of it. */
const SLACK = 10;

/** What the calls that waited get. Without a response or an error, each runs the handler itself. */
export interface Shared {
  /** The encoded response. */
  readonly response?: Uint8Array | undefined;
  /** What the handler threw. */
  readonly error?: unknown;
  /** What the result depends on. @default {only the key} */
  readonly varies?: Varies | undefined;
}

interface Load {
  /** On the steady clock. workerd may end a request at any point, so a load may never report its end. */
  readonly until: number;
  readonly waiting: Set<() => void>;
  readonly caller: CallerFields | undefined;
  result?: Shared | "abandoned";
}

/** The running loads of a method. */
export class Loads {
  readonly #clock: Clock;
  readonly #polls: boolean;
  readonly #running = new Map<string, Load>();

  /** @param options `polls`: whether calls look again and again. On workerd, no request may wake another one. */
  constructor(clock: Clock, { polls }: { readonly polls: boolean }) {
    this.#clock = clock;
    this.#polls = polls;
  }

  /**
   * Returns the result of the load that runs for a key, or runs `load`. If the caller of a load gives up, one of the calls
   * that wait for it begins the next.
   *
   * @param load It must not reject.
   * @param caller Does not wait for a load that has already read a field in which it differs, and gets only `varies`.
   */
  async share(
    key: string,
    context: Context,
    load: () => Promise<Shared>,
    caller?: CallerFields,
  ): Promise<Shared> {
    for (;;) {
      const other = this.#running.get(key);
      if (other === undefined || other.until <= this.#clock.now()) {
        return await this.#run(key, context, load, caller);
      }
      const varies = other.caller?.varies();
      if (varies !== undefined && caller?.differenceFrom(varies) !== undefined) return { varies };
      while (other.result === undefined && other.until > this.#clock.now()) {
        await this.#wait(other, context.signal);
      }
      if (typeof other.result === "object") return other.result;
    }
  }

  async #run(
    key: string,
    context: Context,
    run: () => Promise<Shared>,
    caller: CallerFields | undefined,
  ): Promise<Shared> {
    const load: Load = {
      until: this.#clock.now() + Math.min(LOAD_WAIT, context.remaining()),
      waiting: new Set(),
      caller,
    };
    const end = (result: Shared | "abandoned"): void => {
      load.result ??= result;
      if (this.#running.get(key) === load) this.#running.delete(key);
      for (const wake of load.waiting) wake();
    };
    const abandon = (): void => end("abandoned");
    this.#running.set(key, load);
    context.signal.addEventListener("abort", abandon);
    const result = await run();
    context.signal.removeEventListener("abort", abandon);
    end(isOver(context) ? "abandoned" : result);
    return result;
  }

  async #wait(load: Load, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const ms = this.#polls ? POLL : Math.max(0, Math.ceil(load.until - this.#clock.now()));
    const timer = this.#clock.after(ms, resolve, { background: false });
    if (!this.#polls) load.waiting.add(resolve);
    try {
      await untilAborted(promise, signal);
    } finally {
      timer.cancel();
      load.waiting.delete(resolve);
    }
  }
}

/** Whether the caller has given up. The handler may then have failed, or returned only a part, for that reason. */
export function isOver(context: Context): boolean {
  return context.signal.aborted || context.remaining() <= SLACK;
}
