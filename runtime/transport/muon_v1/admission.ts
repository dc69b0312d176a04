/**
 * Decides which large messages may be sent at the same time. The receiver buffers the parts of a message until it is
 * complete, and its HELLO announces the limit for these bytes. The sender starts a message only if all of it fits
 * within the limit, so that every message that has started can be completed.
 *
 * @module
 */

import { LinkedList, type ListNode } from "../../base/util/linked_list.ts";

/** A large message, which may have to wait before its first part is sent. */
export interface Large {
  /** Called when the message may be sent. */
  admitted(): void;
}

/** A message that waits, and its size. */
interface WaitingMessage {
  readonly message: Large;
  readonly bytes: number;
}

/**
 * A message is medium-sized if this many such messages fit within the receiver's limit. A quarter of the limit is
 * reserved for medium-sized messages.
 */
const MEDIUM_SIZE_DIVISOR = 16;

/** For each old message that misses its deadline, `each` of the newest messages start first, up to a total of `most`. */
export const OVERTAKING_MESSAGES: { readonly each: number; readonly most: number } = { each: 8, most: 128 };

/**
 * A queue for messages of similar size. It is first come, first served until a message misses its deadline. The
 * connection is then overloaded, and in that order each message would start just too late. So the newest messages go
 * first for a while.
 */
class Lane {
  capacity = 0;
  readonly #waitingMessages = new LinkedList<WaitingMessage>();
  readonly #listNodesByMessage = new Map<Large, ListNode<WaitingMessage>>();
  /** The messages that are being sent, and that had waited and were the oldest in the queue when they started. */
  readonly #startedInOrder = new Set<Large>();
  #newestFirstCount = 0;
  #usedBytes = 0;

  enter(message: Large, bytes: number): boolean {
    if (this.#waitingMessages.size === 0) {
      this.#newestFirstCount = 0;
      if (this.#usedBytes + bytes <= this.capacity) {
        this.#usedBytes += bytes;
        return true;
      }
    }
    this.#listNodesByMessage.set(message, this.#waitingMessages.add({ message, bytes }));
    return false;
  }

  leave(message: Large, bytes: number, isLate: boolean): void {
    const listNode = this.#listNodesByMessage.get(message);
    // Only a late message that was the oldest lets newer messages go first, so that a message without a deadline is not
    // overtaken forever.
    const wasOldest = listNode === undefined
      ? this.#startedInOrder.delete(message)
      : listNode === this.#waitingMessages.first;
    if (isLate && wasOldest) {
      this.#newestFirstCount = Math.min(
        OVERTAKING_MESSAGES.most,
        this.#newestFirstCount + OVERTAKING_MESSAGES.each,
      );
    }
    if (listNode === undefined) this.#usedBytes -= bytes;
    else this.#removeWaitingMessage(listNode);
    this.#startWhatFits();
  }

  #startWhatFits(): void {
    while (this.#waitingMessages.size > 0) {
      const listNode = this.#newestFirstCount > 0
        ? this.#waitingMessages.last!
        : this.#waitingMessages.first!;
      const { message, bytes } = listNode.value;
      if (this.#usedBytes + bytes > this.capacity) return;
      if (this.#newestFirstCount > 0) this.#newestFirstCount--;
      else this.#startedInOrder.add(message);
      this.#removeWaitingMessage(listNode);
      this.#usedBytes += bytes;
      message.admitted();
    }
  }

  #removeWaitingMessage(listNode: ListNode<WaitingMessage>): void {
    this.#listNodesByMessage.delete(listNode.value.message);
    this.#waitingMessages.delete(listNode);
  }
}

/** Lets large messages start when the receiver has the capacity to buffer their parts. */
export class Admission {
  readonly #mediumLane = new Lane();
  readonly #largeLane = new Lane();
  /** Messages that wait for the receiver's HELLO, which contains the limit. */
  readonly #waitingForHello = new Map<Large, number>();
  #capacity = 0;

  /**
   * Sets the receiver's limit.
   *
   * @param capacity Number of bytes of incomplete messages that the receiver buffers: at least twice its largest message.
   */
  open(capacity: number): void {
    this.#capacity = capacity;
    this.#mediumLane.capacity = Math.floor(capacity / 4);
    this.#largeLane.capacity = capacity - this.#mediumLane.capacity;
    for (const [message, bytes] of this.#waitingForHello) {
      this.#waitingForHello.delete(message);
      if (this.enter(message, bytes)) message.admitted();
    }
  }

  /** Returns whether a message may start immediately. If not, {@link Large.admitted} is called when it may. */
  enter(message: Large, bytes: number): boolean {
    if (this.#capacity > 0) return this.#laneFor(bytes).enter(message, bytes);
    this.#waitingForHello.set(message, bytes);
    return false;
  }

  /**
   * Called once for each {@link Admission.enter}, when the message is completely sent or was dropped.
   *
   * @param isLate Whether the message was dropped at its call's deadline.
   */
  leave(message: Large, bytes: number, isLate = false): void {
    if (!this.#waitingForHello.delete(message)) this.#laneFor(bytes).leave(message, bytes, isLate);
  }

  #laneFor(bytes: number): Lane {
    return bytes * MEDIUM_SIZE_DIVISOR <= this.#capacity ? this.#mediumLane : this.#largeLane;
  }
}
