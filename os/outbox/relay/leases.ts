/**
 * The leases that a relay holds while it publishes.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import { LEASE, leaseFor, type RelaySource } from "../outbox_store.ts";

/** Takes the leases of lanes, and renews them until they are released. */
export class Leases {
  readonly #store: Pick<RelaySource, "lease" | "release" | "wait">;
  readonly #clock: Clock;
  /** When each lease ends, on the steady clock. */
  readonly #held = new Map<string, number>();
  #timer: Timer | undefined;
  /** A renewal must not overtake a release. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(store: Pick<RelaySource, "lease" | "release" | "wait">, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Whether no other process can have the lane. After a freeze, one may have. */
  holds(lane: string): boolean {
    return (this.#held.get(lane) ?? -Infinity) > this.#clock.now();
  }

  /** Takes the leases that are free, and releases those of all other lanes. Returns the lanes that it holds. */
  hold(lanes: readonly string[]): Promise<readonly string[]> {
    // A renewal may be waiting for a connection.
    const isUnchanged = lanes.length === this.#held.size && lanes.every((lane) => this.holds(lane));
    if (isUnchanged && lanes.length > 0) return Promise.resolve(lanes);
    return this.#inTurn(async () => {
      for (const lane of [...this.#held.keys()]) {
        if (lanes.includes(lane)) continue;
        this.#held.delete(lane);
        // Otherwise it expires.
        await this.#store.release(lane).catch(() => {});
      }
      for (const lane of lanes) if (!this.holds(lane)) await this.#take(lane);
      this.#renewLater();
      return [...this.#held.keys()];
    });
  }

  async #take(lane: string): Promise<void> {
    const asked = this.#clock.now();
    const ms = leaseFor(this.#store.wait);
    if (await this.#store.lease(lane, ms)) this.#held.set(lane, asked + ms);
    else this.#held.delete(lane);
  }

  #renewLater(): void {
    if (this.#held.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    this.#timer ??= this.#clock.after(LEASE / 4, () =>
      void this.#inTurn(async () => {
        this.#timer = undefined;
        // After a failure there is time for another try. A lease that has lapsed ends the batch instead.
        for (const lane of [...this.#held.keys()]) {
          if (this.holds(lane)) await this.#take(lane).catch(() => {});
        }
        this.#renewLater();
      }));
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }
}
