/**
 * Limits the bytes that streams buffer for their readers. When the limit is reached, streams whose readers have stalled
 * are ended, so that they do not take up the capacity of streams that are being read.
 *
 * @module
 */

/** How long a stream must go unread before it counts as stalled and may be ended to free capacity, in ms. */
export const STALL_TIMEOUT = 1_000;
/**
 * The fraction of the limit that is freed in addition to the needed bytes. A search for stalled streams visits all
 * streams, so searches must be rare.
 */
const EXTRA_FREED_FRACTION = 1 / 32;
/** Minimum time until the next search after a search has found no stalled stream, in ms. */
const SEARCH_PAUSE = 100;

/** A stream that may buffer bytes for its reader. */
export interface Holder {
  /**
   * Since when bytes have been buffered without any being read, in ms on the monotonic clock. `Infinity` if nothing is
   * buffered.
   */
  readonly stalledSince: number;
  /** Ends the stream, which releases its bytes. */
  shed(): void;
}

/** Counts the bytes that wait for readers, on one connection or on several. */
export class Backlog {
  /** Number of buffered bytes. The streams update this count themselves. */
  bytes = 0;
  /** Maximum number of buffered bytes. */
  readonly limit: number;
  /** For each open connection, a function that returns the connection's streams. */
  readonly sources: Set<() => Iterable<Holder>> = new Set();
  #searchAgainAt = -Infinity;

  /** @param limit Maximum number of buffered bytes. */
  constructor(limit: number) {
    this.limit = limit;
  }

  /**
   * Whether more than half of the limit is used, so that streams may soon have to be ended. Only then is it worth
   * reading the clock at each read. Otherwise the time at which data last arrived on the connection is accurate enough.
   */
  get tight(): boolean {
    return this.bytes * 2 > this.limit;
  }

  /**
   * Returns whether further bytes fit within the limit. If necessary, this method first ends stalled streams, which may
   * include the caller's own stream.
   *
   * @param now The current time, in ms on the monotonic clock.
   */
  makeRoom(bytes: number, now: number): boolean {
    if (this.bytes + bytes <= this.limit) return true;
    if (now < this.#searchAgainAt) return false;
    const stalledHolders = [...this.sources].flatMap((holders) => [...holders()])
      .filter(({ stalledSince }) => now - stalledSince >= STALL_TIMEOUT)
      .sort((a, b) => a.stalledSince - b.stalledSince);
    const targetBytes = this.limit * (1 - EXTRA_FREED_FRACTION) - bytes;
    for (const holder of stalledHolders) {
      if (this.bytes <= targetBytes) break;
      holder.shed();
    }
    if (stalledHolders.length === 0) this.#searchAgainAt = now + SEARCH_PAUSE;
    return this.bytes + bytes <= this.limit;
  }
}
