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

/** Most messages that one call of `take` looks at. Two queues and a ping fit into the 255 parts of a datagram. */
const MAX_TAKEN = 120;

/** Sends each message a limited number of times: the least sent first, and of those the newest. */
export class Broadcasts {
  readonly #bySubject = new Map<string, Broadcast>();
  readonly #bySent: Broadcast[][] = [];
  readonly #capacity: number;

  /** @param capacity Most messages that wait. One more removes the oldest. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Number of messages that wait. */
  get size(): number {
    return this.#bySubject.size;
  }

  /** Adds a message. It replaces an earlier one about the same subject. */
  add(subject: string, message: Uint8Array): void {
    const old = this.#bySubject.get(subject) ??
      (this.size < this.#capacity ? undefined : this.#bySubject.values().next().value);
    if (old !== undefined) {
      const list = this.#bySent[old.sent]!;
      list.splice(list.indexOf(old), 1);
      this.#bySubject.delete(old.subject);
    }
    const broadcast = { subject, message, sent: 0 };
    this.#bySubject.set(subject, broadcast);
    (this.#bySent[0] ??= []).push(broadcast);
  }

  /**
   * Returns messages for one datagram.
   *
   * @param free Bytes that they may have. Each message counts 2 more.
   * @param limit How often a message is sent.
   */
  take(free: number, limit: number): Uint8Array[] {
    const taken: Broadcast[] = [];
    let seen = 0;
    for (const list of this.#bySent) {
      for (let at = list.length - 1; at >= 0 && seen++ < MAX_TAKEN; at--) {
        const size = list[at]!.message.length + 2;
        if (size > free) continue;
        free -= size;
        taken.push(...list.splice(at, 1));
      }
    }
    for (const broadcast of taken) {
      if (++broadcast.sent < limit) (this.#bySent[broadcast.sent] ??= []).push(broadcast);
      else this.#bySubject.delete(broadcast.subject);
    }
    return taken.map(({ message }) => message);
  }
}
