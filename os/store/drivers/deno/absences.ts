/**
 * An idle process keeps looking for entries that are rarely there: events in the outbox, and markers of newer formats.
 * One read of the head answers all those looks.
 *
 * @module
 */

import type { KvListOptions } from "../../kv.ts";
import type { Versioned } from "../../versioned.ts";
import { changedKeys } from "./head.ts";
import type { HeadPoll } from "./head_poll.ts";

type Read = (prefix: string, options: Pick<KvListOptions, "progressed">) => AsyncIterable<Versioned>;

/** Remembers where one kind of read has found nothing. */
export class Absences {
  readonly #poll: Pick<HeadPoll, "recent">;
  readonly #read: Read;
  /** For each prefix, the version of the head up to which the read finds nothing. */
  readonly #emptyAt = new Map<string, number>();

  /** @param read Reads some or all entries with a prefix. */
  constructor(poll: Pick<HeadPoll, "recent">, read: Read) {
    this.#poll = poll;
    this.#read = read;
  }

  /** Reads, unless the last read has found nothing and a recent head shows no change since then. */
  async *look(prefix: string, { progressed }: KvListOptions): AsyncGenerator<Versioned, void> {
    const head = await this.#poll.recent();
    const emptyAt = this.#emptyAt.get(prefix);
    const isStillEmpty = emptyAt !== undefined && changedKeys(head, prefix, emptyAt)?.length === 0;
    let isEmpty = true;
    for await (const found of isStillEmpty ? [] : this.#read(prefix, { progressed })) {
      if (found.data === undefined) continue;
      isEmpty = false;
      this.#emptyAt.delete(prefix);
      yield found;
    }
    if (isEmpty) this.#emptyAt.set(prefix, head.version);
  }
}
