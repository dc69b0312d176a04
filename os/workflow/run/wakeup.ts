/**
 * Lets a loop sleep until something happens.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { Store } from "../../kv/stores.ts";

/** Wakes one loop. A wake-up that arrives while the loop is working ends its next wait immediately. */
export class Wakeup {
  #isRaised = false;
  #resolveWait: (() => void) | undefined;

  /** Ends the current wait, or the next wait if the loop is not waiting. */
  readonly raise = (): void => {
    this.#isRaised = true;
    this.#resolveWait?.();
  };

  /** Discards pending wake-ups. A loop calls this before it checks its state. */
  clear(): void {
    this.#isRaised = false;
  }

  /** Waits for a wake-up, or for a timer. */
  async wait(setTimer: (raise: () => void) => Timer | undefined): Promise<void> {
    if (!this.#isRaised) {
      const timer = setTimer(this.raise);
      await new Promise<void>((resolve) => this.#resolveWait = resolve);
      timer?.cancel();
    }
    this.#isRaised = false;
  }

  /**
   * On a virtual clock, wakes the loop at each change under a prefix, because polling every second would make simulated
   * days slow. Returns whether the watch was started. It works only with the store `memory`, because only that store
   * reports changes without its own timers.
   */
  async followInVirtualTime(
    { store, clock }: { readonly store: Store; readonly clock: Clock },
    prefix: string,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (clock.at === undefined) return false;
    const kv = await store.open().catch((): undefined => undefined);
    if (kv?.name !== "memory") return false;
    void (async (): Promise<void> => {
      for await (const _ of kv.watch(prefix, { signal })) this.raise();
    })();
    return true;
  }
}
