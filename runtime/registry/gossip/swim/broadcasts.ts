/**
 * Messages that wait to be gossiped, like memberlist's `TransmitLimitedQueue`.
 *
 * @module
 */

interface Broadcast {
  readonly subject: string;
  readonly message: Uint8Array;
  sent: number;
}

/**
 * Maximum number of messages that one call of `take` examines. With this limit, the messages of two queues and a ping
 * fit into the 255 parts of a datagram.
 */
const MAX_EXAMINED = 120;

/**
 * A queue that gossips each message a limited number of times. Messages that were sent least often go first, and among
 * those the newest.
 */
export class BroadcastQueue {
  readonly #bySubject = new Map<string, Broadcast>();
  readonly #bySendCount: Broadcast[][] = [];
  readonly #capacity: number;

  /** @param capacity Maximum number of queued messages. Adding another message removes the oldest. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Number of messages that wait. */
  get size(): number {
    return this.#bySubject.size;
  }

  /** Adds a message. It replaces an earlier message about the same subject. */
  add(subject: string, message: Uint8Array): void {
    const old = this.#bySubject.get(subject) ??
      (this.size < this.#capacity ? undefined : this.#bySubject.values().next().value);
    if (old !== undefined) {
      const list = this.#bySendCount[old.sent]!;
      list.splice(list.indexOf(old), 1);
      this.#bySubject.delete(old.subject);
    }
    const broadcast = { subject, message, sent: 0 };
    this.#bySubject.set(subject, broadcast);
    (this.#bySendCount[0] ??= []).push(broadcast);
  }

  /**
   * Returns messages for one datagram.
   *
   * @param freeBytes Bytes available for the messages. Each message needs 2 extra bytes for its length.
   * @param maxSends How many times each message is sent in total.
   */
  take(freeBytes: number, maxSends: number): Uint8Array[] {
    const taken: Broadcast[] = [];
    let examined = 0;
    for (const list of this.#bySendCount) {
      for (let at = list.length - 1; at >= 0 && examined++ < MAX_EXAMINED; at--) {
        const size = list[at]!.message.length + 2;
        if (size > freeBytes) continue;
        freeBytes -= size;
        taken.push(...list.splice(at, 1));
      }
    }
    for (const broadcast of taken) {
      if (++broadcast.sent < maxSends) (this.#bySendCount[broadcast.sent] ??= []).push(broadcast);
      else this.#bySubject.delete(broadcast.subject);
    }
    return taken.map(({ message }) => message);
  }
}
