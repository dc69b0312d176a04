/**
 * Caches reads that found nothing. An idle process keeps polling for entries that rarely exist: events in the outbox,
 * and markers of newer formats. One read of the head entry answers all those polls.
 *
 * @module
 */

import type { KvListOptions } from "../../../os/store/kv.ts";
import type { Versioned } from "../../../os/store/driver.ts";
import { changedKeysFromHead } from "./head.ts";
import type { HeadPoll } from "./head_poll.ts";

type ReadFunction = (prefix: string, options: Pick<KvListOptions, "progressed">) => AsyncIterable<Versioned>;

/** Remembers the prefixes for which a read function has found nothing, so that it need not be called again. */
export class EmptyReadCache {
  readonly #poll: Pick<HeadPoll, "recent">;
  readonly #read: ReadFunction;
  /** For each prefix, the version of the head entry at which the read last found nothing. */
  readonly #emptyAt = new Map<string, number>();

  /** @param read Reads some or all of the entries with a prefix. */
  constructor(poll: Pick<HeadPoll, "recent">, read: ReadFunction) {
    this.#poll = poll;
    this.#read = read;
  }

  /**
   * Reads the entries with a prefix. Skips the read if the last one found nothing, and a recent head entry shows no
   * change since then.
   */
  async *read(prefix: string, { progressed }: KvListOptions): AsyncGenerator<Versioned, void> {
    const head = await this.#poll.recent();
    const emptyAt = this.#emptyAt.get(prefix);
    const isStillEmpty = emptyAt !== undefined && changedKeysFromHead(head, prefix, emptyAt)?.length === 0;
    let isEmpty = true;
    for await (const entry of isStillEmpty ? [] : this.#read(prefix, { progressed })) {
      if (entry.data === undefined) continue;
      isEmpty = false;
      this.#emptyAt.delete(prefix);
      yield entry;
    }
    if (isEmpty) this.#emptyAt.set(prefix, head.version);
  }
}
