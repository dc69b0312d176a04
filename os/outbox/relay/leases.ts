/**
 * The leases that a relay holds while it publishes.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import { leaseDurationFor, MIN_LEASE_DURATION, type RelaySource } from "../outbox_store.ts";

/** Takes the leases of lanes, and renews them until they are released. */
export class LaneLeases {
  readonly #store: Pick<RelaySource, "lease" | "release" | "wait">;
  readonly #clock: Clock;
  /** For each lane whose lease is held, the time at which the lease expires, on the monotonic clock. */
  readonly #expiryByLane = new Map<string, number>();
  readonly #lossListeners = new Set<(lane: string) => void>();
  #renewalTimer: Timer | undefined;
  #expiryTimer: Timer | undefined;
  /** The last queued lease operation. Operations run one at a time, because a renewal must not overtake a release. */
  #lastOperation: Promise<unknown> = Promise.resolve();

  constructor(store: Pick<RelaySource, "lease" | "release" | "wait">, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /**
   * Whether this process holds an unexpired lease of the lane. If this process was frozen, the lease may have expired
   * and passed to another process.
   */
  holds(lane: string): boolean {
    return (this.#expiryByLane.get(lane) ?? -Infinity) > this.#clock.now();
  }

  /** Calls a function when a lease expires or passes to another process, until the result is disposed. */
  onLoss(listener: (lane: string) => void): Disposable {
    this.#lossListeners.add(listener);
    return { [Symbol.dispose]: () => void this.#lossListeners.delete(listener) };
  }

  /**
   * Takes the leases of `lanes` that are free, and releases the leases of all other lanes. Returns the lanes whose
   * leases this process holds afterwards.
   */
  hold(lanes: readonly string[]): Promise<readonly string[]> {
    // If nothing changes, return without queuing, because a queued renewal may be waiting for a connection.
    const isUnchanged = lanes.length === this.#expiryByLane.size && lanes.every((lane) => this.holds(lane));
    if (isUnchanged && lanes.length > 0) return Promise.resolve(lanes);
    return this.#enqueueOperation(async () => {
      for (const lane of [...this.#expiryByLane.keys()]) {
        if (lanes.includes(lane)) continue;
        this.#expiryByLane.delete(lane);
        this.#watchExpiry();
        // Ignore a failed release: the lease then simply expires.
        await this.#store.release(lane).catch(() => {});
      }
      for (const lane of lanes) if (!this.holds(lane)) await this.#takeLease(lane);
      this.#scheduleRenewal();
      return [...this.#expiryByLane.keys()];
    });
  }

  async #takeLease(lane: string): Promise<void> {
    const requestedAt = this.#clock.now();
    const leaseDuration = leaseDurationFor(this.#store.wait);
    if (await this.#store.lease(lane, leaseDuration)) {
      this.#expiryByLane.set(lane, requestedAt + leaseDuration);
    } else if (this.#expiryByLane.delete(lane)) this.#reportLoss(lane);
    this.#watchExpiry();
  }

  #watchExpiry(): void {
    this.#expiryTimer?.cancel();
    const now = this.#clock.now();
    for (const [lane, expiry] of this.#expiryByLane) if (expiry <= now) this.#reportLoss(lane);
    const timeLeft = Math.min(...this.#expiryByLane.values().filter((expiry) => expiry > now)) - now;
    this.#expiryTimer = timeLeft === Infinity
      ? undefined
      : this.#clock.after(Math.ceil(timeLeft), () => this.#watchExpiry());
  }

  #reportLoss(lane: string): void {
    for (const listener of this.#lossListeners) listener(lane);
  }

  #scheduleRenewal(): void {
    if (this.#expiryByLane.size === 0) {
      this.#renewalTimer?.cancel();
      this.#renewalTimer = undefined;
      return;
    }
    this.#renewalTimer ??= this.#clock.after(
      MIN_LEASE_DURATION / 4,
      () =>
        void this.#enqueueOperation(async () => {
          this.#renewalTimer = undefined;
          // Ignore a failed renewal, because there is time for another attempt. Do not take an expired lease again: its
          // expiry must stop the current batch.
          for (const lane of [...this.#expiryByLane.keys()]) {
            if (this.holds(lane)) await this.#takeLease(lane).catch(() => {});
          }
          this.#scheduleRenewal();
        }),
    );
  }

  #enqueueOperation<T>(work: () => Promise<T>): Promise<T> {
    const pendingResult = this.#lastOperation.then(work);
    this.#lastOperation = pendingResult.catch(() => {});
    return pendingResult;
  }
}
