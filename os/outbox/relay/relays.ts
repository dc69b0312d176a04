/**
 * The relays of one SQL outbox. Each lane has a relay of its own, so that no lane waits for another's pages or failures.
 *
 * @module
 */

import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { captureContext } from "../../../runtime/system/async_context.ts";
import type { RunInContext } from "../../../runtime/system/platform.ts";
import type { RelaySource } from "../outbox_store.ts";
import type { RelayContext } from "./page_publisher.ts";
import { Relay } from "./relay.ts";

/** What each relay needs of its process. */
export interface RelayParts {
  /** Decode the events. */
  readonly codecs: Codecs;
  /** The outbox's context. */
  readonly context: RelayContext;
}

/** Starts relays, and stops them together. */
export class Relays implements AsyncDisposable {
  readonly #parts: RelayParts;
  readonly #relays: Relay[] = [];
  /** A call may start a relay, which must not keep that call's async context. */
  readonly #run: RunInContext;
  #isClosed = false;

  constructor(parts: RelayParts) {
    this.#parts = parts;
    this.#run = captureContext(parts.context.system.platform);
  }

  /** Why a relay has made no progress for a while; `undefined` if all do. */
  get stalled(): string | undefined {
    return this.#relays.map(({ stalled }) => stalled).find((reason) => reason !== undefined);
  }

  /** Starts a relay, unless the outbox closes. */
  start(source: RelaySource): void {
    if (!this.#isClosed) this.#relays.push(this.#run(() => new Relay(source, this.#parts)));
  }

  /** Lets all relays look for events now. */
  wake(): void {
    for (const relay of this.#relays) relay.wake();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#relays.map((relay) => relay[Symbol.asyncDispose]()));
  }
}
