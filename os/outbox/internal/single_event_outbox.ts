/**
 * Lets a request publish the event that it has just committed, without reading the outbox or taking a lease. This is
 * correct only if the broker does not guarantee order, and if the store itself publishes any event that a request
 * leaves behind.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Kv, KvEntry } from "../../store/kv.ts";
import { KvOutbox } from "../kv_outbox.ts";
import { brokerOfKey, decodeOutboxEntry } from "../outbox_entries.ts";
import type { OutboxEntry } from "../outbox_store.ts";

/** A relay source that returns a single entry, once: the event that a request has just committed. */
export class SingleEventOutbox extends KvOutbox {
  readonly #unreadEntries: KvEntry[];

  constructor(kv: Kv, entry: KvEntry, clock: Clock) {
    super(() => Promise.resolve(kv), clock);
    this.#unreadEntries = [entry];
  }

  override look(): Promise<{ readonly lanes: readonly string[]; readonly next: number }> {
    return Promise.resolve({ lanes: this.#unreadEntries.map(({ key }) => brokerOfKey(key)), next: Infinity });
  }

  override lease(): Promise<boolean> {
    return Promise.resolve(true);
  }

  override oldest(): Promise<readonly OutboxEntry[]> {
    return Promise.resolve(
      this.#unreadEntries.splice(0).map(({ key, value, revision }) => (
        { position: key, order: revision, event: decodeOutboxEntry(value), value }
      )),
    );
  }

  override watch(): void {}
}
