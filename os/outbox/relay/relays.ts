/**
 * The relays of one SQL outbox. Each lane has a relay of its own, so that no lane waits for another's pages or failures.
 *
 * @module
 */

import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { captureContext, type RunInContext } from "../../../runtime/system/async_context.ts";
import { waitAtMost } from "../../../runtime/system/clock.ts";
import type { RelaySource } from "../outbox_store.ts";
import type { RelayContext } from "./page_publisher.ts";
import { Relay } from "./relay.ts";

/** How long a cron trigger publishes a backlog, in ms. Cloudflare ends a trigger after 15 minutes. */
const LONGEST_CATCH_UP = 300_000;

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

  /** Waits until all relays have caught up once, also those that are started meanwhile. */
  async caughtUp(): Promise<void> {
    const all = async (): Promise<void> => {
      for (const relay of this.#relays) await relay.caughtUp;
    };
    await waitAtMost(this.#parts.context.system.clock, LONGEST_CATCH_UP, all());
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
