/**
 * Lets a loop sleep until something happens.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { Store } from "../../kv/stores.ts";

/** A notice for one loop. A notice that comes while the loop works ends its next wait at once. */
export class Wakeup {
  #isRaised = false;
  #resolve: (() => void) | undefined;

  /** Ends the present wait, or the next wait. */
  readonly raise = (): void => {
    this.#isRaised = true;
    this.#resolve?.();
  };

  /** Forgets the notices so far. A loop calls this before it looks at its state. */
  clear(): void {
    this.#isRaised = false;
  }

  /** Waits for a notice, or for a timer. */
  async wait(setTimer: (raise: () => void) => Timer | undefined): Promise<void> {
    if (!this.#isRaised) {
      const timer = setTimer(this.raise);
      await new Promise<void>((resolve) => this.#resolve = resolve);
      timer?.cancel();
    }
    this.#isRaised = false;
  }

  /**
   * In virtual time, raises a notice at each change under a prefix: a loop that asked every second would make days slow.
   * Returns whether it does so. Only the store `memory` reports its changes without timers of its own.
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
