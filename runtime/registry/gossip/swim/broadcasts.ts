/**
 * Messages that wait to be gossiped, like memberlist's `TransmitLimitedQueue`.
 *
 * @module
 */

interface Broadcast {
  readonly subject: string;
  readonly message: Uint8Array;
  sendCount: number;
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
    const replacedBroadcast = this.#bySubject.get(subject) ??
      (this.size < this.#capacity ? undefined : this.#bySubject.values().next().value);
    if (replacedBroadcast !== undefined) {
      const list = this.#bySendCount[replacedBroadcast.sendCount]!;
      list.splice(list.indexOf(replacedBroadcast), 1);
      this.#bySubject.delete(replacedBroadcast.subject);
    }
    const broadcast = { subject, message, sendCount: 0 };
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
    const takenBroadcasts: Broadcast[] = [];
    let examinedCount = 0;
    for (const list of this.#bySendCount) {
      for (let index = list.length - 1; index >= 0 && examinedCount++ < MAX_EXAMINED; index--) {
        const size = list[index]!.message.length + 2;
        if (size > freeBytes) continue;
        freeBytes -= size;
        takenBroadcasts.push(...list.splice(index, 1));
      }
    }
    for (const broadcast of takenBroadcasts) {
      if (++broadcast.sendCount < maxSends) (this.#bySendCount[broadcast.sendCount] ??= []).push(broadcast);
      else this.#bySubject.delete(broadcast.subject);
    }
    return takenBroadcasts.map(({ message }) => message);
  }
}
