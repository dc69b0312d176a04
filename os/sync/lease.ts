/**
 * Keeps a lock alive, and reports when it is lost.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Clock, Timer } from "../../runtime/system/clock.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { type Fence, fenceMetadata } from "../store/fence.ts";
import type { Grant, LockStore } from "./lock_store.ts";
import type { Lease } from "./sync.ts";

/** Shares of the time to live: until a renewal, until a failed one is repeated, and until the holder gives up. */
const SHARE = { renew: 1 / 3, retry: 1 / 20, giveUp: 9 / 10 } as const;

/** Options of {@link RenewedLease}. */
export interface LeaseOptions {
  /** The store that granted the lock. */
  readonly locks: LockStore;
  /** The fences of the call that acquired the lock. They stay in force for the calls that the holder makes. */
  readonly inherited: readonly Fence[];
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
  /** Called after the lock is released or lost. */
  readonly ended: () => void;
}

/** A lease that renews itself. */
export class RenewedLease implements Lease {
  readonly lock: string;
  readonly token: number;
  readonly metadata: Readonly<Record<string, string>>;
  readonly #ttl: number;
  readonly #options: LeaseOptions;
  readonly #stop = new AbortController();
  #renewal: Timer | undefined;
  #expiry: Timer | undefined;
  #releasing: Promise<void> | undefined;

  constructor(grant: Grant, options: LeaseOptions) {
    this.lock = grant.lock;
    this.token = grant.token;
    this.metadata = fenceMetadata([...options.inherited, grant]);
    this.#ttl = grant.ttl;
    this.#options = options;
    this.#schedule(grant.asked);
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Asks the holder to stop. The lock stays held until it is released. */
  interrupt(reason: unknown): void {
    this.#stop.abort(reason);
  }

  release(): Promise<void> {
    return this.#end("was released");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /**
   * Counts from the request, not from its response, which may have been delayed.
   *
   * @param slack How much longer than its time to live the lock was renewed for, in ms.
   */
  #schedule(asked: number, slack = 0): void {
    const { clock } = this.#options;
    const delay = (share: number) => Math.max(0, asked + share * this.#ttl - clock.now());
    this.#expiry?.cancel();
    this.#expiry = clock.after(
      delay(SHARE.giveUp) + slack,
      () => this.#lose("it could not be renewed in time"),
    );
    this.#renewal = clock.after(delay(SHARE.renew), () => void this.#renew(), { routine: slack > 0 });
  }

  async #renew(): Promise<void> {
    const { locks, clock, log } = this.#options;
    const asked = clock.now();
    // Other stores may count by a clock of their own.
    const slack = locks.store.url.startsWith("memory:") ? clock.slack?.() ?? 0 : 0;
    try {
      const held = await locks.renew(this, this.#ttl + slack);
      if (this.#releasing !== undefined) return;
      if (held) this.#schedule(asked, slack);
      else this.#lose("it has expired, or was removed from the store");
    } catch (error) {
      if (this.#releasing !== undefined) return;
      log.debug("a lock was not renewed; retrying", { lock: this.lock, error });
      this.#renewal = clock.after(SHARE.retry * this.#ttl, () => void this.#renew());
    }
  }

  /** The entry is left to expire: the holder has the rest of its time to stop. */
  #lose(reason: string): void {
    this.#options.log.warn("a lock was lost", { lock: this.lock, reason });
    this.#releasing = Promise.resolve();
    this.#options.ended();
    void this.#end(`was lost: ${reason}`);
  }

  #end(how: string): Promise<void> {
    const { locks, log, ended } = this.#options;
    this.#renewal?.cancel();
    this.#expiry?.cancel();
    this.interrupt(new MuonError("aborted", `The lock ${this.lock} ${how}`, { id: "muon.sync" }));
    return this.#releasing ??= locks.release(this).catch((error) => {
      log.warn("a lock was not released, and will expire", { lock: this.lock, error });
    }).then(ended);
  }
}
