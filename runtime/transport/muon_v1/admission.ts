/**
 * Decides which large messages may be sent at the same time. The receiver keeps the parts of a message until it is
 * complete, and its HELLO contains the limit for these bytes. The sender starts a message only if all of it fits into
 * the limit, so that every message that has started can be completed.
 *
 * @module
 */

import { type Link, LinkedList } from "../../util/linked_list.ts";

/** A message that may have to wait before its first part is sent. */
export interface Large {
  /** Called when the message may be sent. */
  admitted(): void;
}

/** A message that waits, and its size. */
interface Waiting {
  readonly message: Large;
  readonly bytes: number;
}

/** Messages of up to 1/16 of the receiver's limit are medium-sized. A quarter of the limit is reserved for them. */
const MEDIUM = 16;

/** How many of the newest messages start first for each old message that is too late, and the most that may. */
export const OVERTAKERS: { readonly each: number; readonly most: number } = { each: 8, most: 128 };

/**
 * A queue for messages of similar size: first come, first served, until one misses its deadline. The connection then
 * carries less than it gets, and each message would start just too late. So the newest messages go first for a while.
 */
class Lane {
  room = 0;
  readonly #waiting = new LinkedList<Waiting>();
  readonly #links = new Map<Large, Link<Waiting>>();
  /** The messages that are being sent, and that were the oldest when they started after a wait. */
  readonly #startedInOrder = new Set<Large>();
  #overtakers = 0;
  #used = 0;

  enter(message: Large, bytes: number): boolean {
    if (this.#waiting.size === 0) {
      this.#overtakers = 0;
      if (this.#used + bytes <= this.room) {
        this.#used += bytes;
        return true;
      }
    }
    this.#links.set(message, this.#waiting.add({ message, bytes }));
    return false;
  }

  leave(message: Large, bytes: number, isLate: boolean): void {
    const link = this.#links.get(message);
    // Only old messages count, so that a message without a deadline is not passed for ever.
    const isOld = link === undefined ? this.#startedInOrder.delete(message) : link === this.#waiting.first;
    if (isLate && isOld) this.#overtakers = Math.min(OVERTAKERS.most, this.#overtakers + OVERTAKERS.each);
    if (link === undefined) this.#used -= bytes;
    else this.#remove(link);
    this.#startWhatFits();
  }

  #startWhatFits(): void {
    while (this.#waiting.size > 0) {
      const link = this.#overtakers > 0 ? this.#waiting.last! : this.#waiting.first!;
      const { message, bytes } = link.value;
      if (this.#used + bytes > this.room) return;
      if (this.#overtakers > 0) this.#overtakers--;
      else this.#startedInOrder.add(message);
      this.#remove(link);
      this.#used += bytes;
      message.admitted();
    }
  }

  #remove(link: Link<Waiting>): void {
    this.#links.delete(link.value.message);
    this.#waiting.delete(link);
  }
}

/** Lets large messages start when the receiver has room for their parts. */
export class Admission {
  readonly #medium = new Lane();
  readonly #large = new Lane();
  /** Messages that wait for the receiver's HELLO, which contains the limit. */
  readonly #early = new Map<Large, number>();
  #room = 0;

  /**
   * Sets the receiver's limit.
   *
   * @param room Bytes of incomplete messages that the receiver keeps: at least twice its largest message.
   */
  open(room: number): void {
    this.#room = room;
    this.#medium.room = Math.floor(room / 4);
    this.#large.room = room - this.#medium.room;
    for (const [message, bytes] of this.#early) {
      this.#early.delete(message);
      if (this.enter(message, bytes)) message.admitted();
    }
  }

  /** Returns whether a message may start immediately. If not, {@link Large.admitted} is called when it may. */
  enter(message: Large, bytes: number): boolean {
    if (this.#room > 0) return this.#lane(bytes).enter(message, bytes);
    this.#early.set(message, bytes);
    return false;
  }

  /**
   * Called once for each {@link Admission.enter}, when the message is completely sent or was dropped.
   *
   * @param isLate Whether it was dropped at its call's deadline.
   */
  leave(message: Large, bytes: number, isLate = false): void {
    if (!this.#early.delete(message)) this.#lane(bytes).leave(message, bytes, isLate);
  }

  #lane(bytes: number): Lane {
    return bytes * MEDIUM <= this.#room ? this.#medium : this.#large;
  }
}
