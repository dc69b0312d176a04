/**
 * A limit for the bytes that streams keep for their readers. When it is reached, the streams whose readers have stopped
 * are ended, so that they cannot keep the room from streams that are read.
 *
 * @module
 */

/** Time without reading after which a stream may be ended to make room, in ms. */
export const STALLED = 1_000;
/** Share of the limit that is freed beyond the need. A search for such streams visits all, so it must be rare. */
const SPARE = 1 / 32;
/** Pause after a search that has found none, in ms. */
const SEARCH_PAUSE = 100;

/** A stream that may keep bytes for its reader. */
export interface Holder {
  /** Since when bytes wait and none was read, in ms on the steady clock; `Infinity` if none waits. */
  readonly stalledSince: number;
  /** Ends the stream, which releases its bytes. */
  shed(): void;
}

/** Counts the bytes that wait for readers, on one connection or on several. */
export class Backlog {
  /** Bytes that wait. The streams add and subtract them. */
  bytes = 0;
  /** Most bytes that may wait. */
  readonly limit: number;
  /** Functions that return the streams, one for each open connection. */
  readonly sources: Set<() => Iterable<Holder>> = new Set();
  #searchAgainAt = -Infinity;

  /** @param limit Most bytes that may wait. */
  constructor(limit: number) {
    this.limit = limit;
  }

  /**
   * Whether streams may soon have to be ended. Only then is the time of a read worth a look at the clock: otherwise, the time
   * of the connection's last arrival does.
   */
  get tight(): boolean {
    return this.bytes * 2 > this.limit;
  }

  /**
   * Returns whether further bytes fit. If necessary, it first ends stalled streams, which may include the one that asks.
   *
   * @param now Time in ms on the steady clock.
   */
  makeRoom(bytes: number, now: number): boolean {
    if (this.bytes + bytes <= this.limit) return true;
    if (now < this.#searchAgainAt) return false;
    const stalled = [...this.sources].flatMap((holders) => [...holders()])
      .filter(({ stalledSince }) => now - stalledSince >= STALLED)
      .sort((a, b) => a.stalledSince - b.stalledSince);
    const goal = this.limit * (1 - SPARE) - bytes;
    for (const holder of stalled) {
      if (this.bytes <= goal) break;
      holder.shed();
    }
    if (stalled.length === 0) this.#searchAgainAt = now + SEARCH_PAUSE;
    return this.bytes + bytes <= this.limit;
  }
}
