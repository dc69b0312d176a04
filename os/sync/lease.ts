/**
 * Keeps a lock alive, and reports when it is lost.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Clock, Timer } from "../../runtime/base/system/clock.ts";
import type { Logger } from "../../runtime/base/log/log.ts";
import { type Fence, fenceMetadata } from "../store/fence.ts";
import type { LockGrant, LockStore } from "./lock_store.ts";
import type { Lease } from "./sync.ts";

/**
 * Fractions of the lock's time to live: the delay until a renewal, the delay until a failed renewal is retried, and the
 * time without a renewal after which the lock counts as lost.
 */
const TTL_FRACTION = { renew: 1 / 3, retry: 1 / 20, giveUp: 9 / 10 } as const;

/** Options of {@link SelfRenewingLease}. */
export interface LeaseOptions {
  /** The store that granted the lock. */
  readonly locks: LockStore;
  /** The fences of the call that acquired the lock. They stay in force for the calls that the holder makes. */
  readonly inheritedFences: readonly Fence[];
  /** The clock that schedules renewals and the expiry. */
  readonly clock: Clock;
  /** The logger for failed renewals, failed releases and lost locks. */
  readonly log: Logger;
  /** Called after the lock is released or lost. */
  readonly onEnded: () => void;
}

/** A lease that renews itself. */
export class SelfRenewingLease implements Lease {
  readonly lock: string;
  readonly token: number;
  readonly metadata: Readonly<Record<string, string>>;
  readonly #ttl: number;
  readonly #options: LeaseOptions;
  readonly #abortController = new AbortController();
  #renewalTimer: Timer | undefined;
  #expiryTimer: Timer | undefined;
  #pendingRelease: Promise<void> | undefined;

  constructor(grant: LockGrant, options: LeaseOptions) {
    this.lock = grant.lock;
    this.token = grant.token;
    this.metadata = fenceMetadata([...options.inheritedFences, grant]);
    this.#ttl = grant.ttl;
    this.#options = options;
    this.#scheduleRenewalAndExpiry(grant.requestedAt);
  }

  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** Asks the holder to stop. The lock stays held until it is released. */
  interrupt(reason: unknown): void {
    this.#abortController.abort(reason);
  }

  release(): Promise<void> {
    return this.#endLease("was released");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /**
   * Schedules the next renewal and the expiry. Both are counted from when the request was sent, because its response
   * may have been delayed.
   *
   * @param slack How much longer than its time to live the lock was renewed for, in ms.
   */
  #scheduleRenewalAndExpiry(requestedAt: number, slack = 0): void {
    const { clock } = this.#options;
    const delayUntilFraction = (fraction: number) =>
      Math.max(0, requestedAt + fraction * this.#ttl - clock.now());
    this.#expiryTimer?.cancel();
    this.#expiryTimer = clock.after(
      delayUntilFraction(TTL_FRACTION.giveUp) + slack,
      () => this.#markLost("it could not be renewed in time"),
    );
    this.#renewalTimer = clock.after(delayUntilFraction(TTL_FRACTION.renew), () => void this.#renew(), {
      routine: slack > 0,
    });
  }

  async #renew(): Promise<void> {
    const { locks, clock, log } = this.#options;
    const requestedAt = clock.now();
    // Add the clock's slack only for the memory store, because other stores may expire entries by their own clock.
    const slack = locks.store.url.startsWith("memory:") ? clock.slack?.() ?? 0 : 0;
    try {
      const isHeld = await locks.renew(this, this.#ttl + slack);
      if (this.#pendingRelease !== undefined) return;
      if (isHeld) this.#scheduleRenewalAndExpiry(requestedAt, slack);
      else this.#markLost("it has expired, or was removed from the store");
    } catch (error) {
      if (this.#pendingRelease !== undefined) return;
      log.debug("a lock was not renewed; retrying", { lock: this.lock, error });
      this.#renewalTimer = clock.after(TTL_FRACTION.retry * this.#ttl, () => void this.#renew());
    }
  }

  /**
   * Marks the lock as lost. Its entry is not deleted but left to expire, so that the holder has the remaining time to
   * stop.
   */
  #markLost(reason: string): void {
    this.#options.log.warn("a lock was lost", { lock: this.lock, reason });
    this.#pendingRelease = Promise.resolve();
    this.#options.onEnded();
    void this.#endLease(`was lost: ${reason}`);
  }

  #endLease(outcomeText: string): Promise<void> {
    const { locks, log, onEnded } = this.#options;
    this.#renewalTimer?.cancel();
    this.#expiryTimer?.cancel();
    this.interrupt(new MuonError("aborted", `The lock ${this.lock} ${outcomeText}`, { id: "muon.sync" }));
    return this.#pendingRelease ??= locks.release(this).catch((error) => {
      log.warn("a lock was not released, and will expire", { lock: this.lock, error });
    }).then(onEnded);
  }
}
