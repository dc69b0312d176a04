/**
 * The relays of one SQL outbox. Each lane has its own relay, so that the pages or failures of one lane never delay
 * another lane.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../../runtime/base/system/async_context.ts";
import { waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { RelaySource } from "../outbox_store.ts";
import { Relay, type RelayOptions } from "./relay.ts";

/** The longest time for which a cron trigger publishes a backlog, in ms. Cloudflare ends a trigger after 15 minutes. */
const MAX_CATCH_UP_TIME = 300_000;

/** Starts relays, and stops them together. */
export class Relays implements AsyncDisposable {
  readonly #dependencies: RelayOptions;
  readonly #relays: Relay[] = [];
  /**
   * Runs a function in the async context in which the outbox was opened. A relay may be started during a call, and must
   * not retain that call's async context.
   */
  readonly #runInOutboxContext: RunInContext;
  #isClosed = false;

  constructor(dependencies: RelayOptions) {
    this.#dependencies = dependencies;
    this.#runInOutboxContext = captureContext(dependencies.context.system.platform);
  }

  /** The reason why one of the relays has made no progress for a while; `undefined` if no relay is stalled. */
  get stalled(): string | undefined {
    return this.#relays.map(({ stalled }) => stalled).find((reason) => reason !== undefined);
  }

  /** Starts a relay, unless the outbox is closing. */
  start(source: RelaySource): void {
    if (!this.#isClosed) {
      this.#relays.push(this.#runInOutboxContext(() => new Relay(source, this.#dependencies)));
    }
  }

  /** Waits until each relay has caught up once, including relays that are started during the wait. */
  async caughtUp(): Promise<void> {
    const waitForAll = async (): Promise<void> => {
      for (const relay of this.#relays) await relay.caughtUp;
    };
    await waitAtMost(this.#dependencies.context.system.clock, MAX_CATCH_UP_TIME, waitForAll());
  }

  /** Makes all relays poll for events now. */
  wake(): void {
    for (const relay of this.#relays) relay.wake();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#relays.map((relay) => relay[Symbol.asyncDispose]()));
  }
}
