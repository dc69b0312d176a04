/**
 * The interface of distributed locks.
 *
 * @module
 */

import type { Fence } from "../store/fence.ts";

/** A lock that this process holds. It is renewed in the background. Dispose it to release the lock. */
export interface Lease extends Fence, AsyncDisposable {
  /**
   * The fencing token. Each new holder gets a higher token, so your own database can refuse writes that carry a lower
   * token.
   */
  readonly token: number;
  /**
   * Aborted when the lock is lost or released. If the store cannot be reached, the signal aborts a tenth of `ttl`
   * before the lock expires. A frozen process notices the signal too late, so also pass the lease to each write.
   */
  readonly signal: AbortSignal;
  /** Pass this as the `metadata` of a call. The called services then write only while this lock is held. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Releases the lock, as disposing does. Never rejects: if the store cannot be reached, the lock expires. */
  release(): Promise<void>;
}

/** The process that holds a lock. */
export interface LockHolder {
  /** The holder's host name and process id, such as `web-1:4711`, or the name that it passed to `Sync.Acquire`. */
  readonly node: string;
  /** When the holder acquired the lock, in ms since the epoch. */
  readonly since: number;
  /** The holder's fencing token. */
  readonly token: number;
}

/** Options of the methods that wait for a lock. */
export interface WaitOptions {
  /** Aborts the wait. In a handler, the wait also ends when the call ends. @default {none} */
  readonly signal?: AbortSignal | undefined;
}

/** A lock with at most one holder among all processes that share a store. It is not reentrant. */
export interface Lock {
  /**
   * Waits for the lock and acquires it. Waiters get the lock in the order in which they requested it. Keeps waiting
   * while the store cannot be reached.
   *
   * @throws The signal's reason, if it is aborted; `canceled`, if the mesh or service is closed.
   */
  acquire(options?: WaitOptions): Promise<Lease>;
  /**
   * Acquires the lock if it is free, and returns `undefined` otherwise.
   *
   * @throws {MuonError} `unavailable`, if the store cannot be reached.
   */
  try(): Promise<Lease | undefined>;
  /** Returns the current holder, or `undefined` if the lock is free. */
  holder(): Promise<LockHolder | undefined>;
  /**
   * Leader election: calls `work` each time this process acquires the lock. `work` must return when `term.signal` is
   * aborted. After it returns or throws, the lock is released, and the process is a candidate again one second later.
   *
   * @returns Resolves after the signal is aborted, or the mesh or service is closed, and `work` has returned.
   */
  lead(work: (term: Lease) => unknown, options?: WaitOptions): Promise<void>;
  /**
   * Returns an independent lock for one key, such as the id of an order.
   *
   * @throws {TypeError} If the key is not a text of 1 to 512 bytes.
   */
  for(key: string): Omit<Lock, "for">;
}
