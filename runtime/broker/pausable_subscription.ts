/**
 * A consumer that can leave its queue temporarily.
 *
 * @module
 */

import { MuonError } from "../base/model/errors.ts";
import { untilAborted } from "../base/util/async.ts";
import type { Subscription } from "./broker.ts";

/**
 * A subscription that pauses by unsubscribing, and resumes by subscribing again. This works with every broker. A
 * consumer that merely stopped taking messages would keep its partitions, and the messages that the server pushes to
 * it. A new instance is paused.
 */
export class PausableSubscription implements Subscription {
  readonly #subscribe: () => Promise<Subscription>;
  readonly #closed = Promise.withResolvers<Error | undefined>();
  readonly closed: Promise<Error | undefined> = this.#closed.promise;
  /** Aborted when the handlers of earlier subscriptions must be canceled. */
  readonly #cancelHandlersController = new AbortController();
  /** The drains of earlier subscriptions whose handlers are still running. */
  readonly #pendingDrains = new Set<Promise<void>>();
  #currentSubscription: Subscription | undefined;
  #failure: Error | undefined;
  #isClosing = false;

  /** @param subscribe Joins the queue. */
  constructor(subscribe: () => Promise<Subscription>) {
    this.#subscribe = subscribe;
  }

  /** Whether the consumer is currently unsubscribed from its queue. */
  get paused(): boolean {
    return this.#currentSubscription === undefined;
  }

  get problem(): Error | undefined {
    return this.#failure ?? this.#currentSubscription?.problem;
  }

  get warnings(): readonly string[] | undefined {
    return this.#currentSubscription?.warnings;
  }

  /** Takes no more messages. Running handlers finish, and the other messages go back to the queue. */
  pause(): void {
    const currentSubscription = this.#currentSubscription;
    this.#currentSubscription = undefined;
    this.#failure = undefined;
    if (currentSubscription === undefined) return;
    const pendingDrain: Promise<void> = currentSubscription.drain(this.#cancelHandlersController.signal)
      .finally(() => currentSubscription[Symbol.asyncDispose]())
      // Ignore errors: the broker redelivers the messages that a consumer has not acknowledged.
      .catch(() => {})
      .finally(() => this.#pendingDrains.delete(pendingDrain));
    this.#pendingDrains.add(pendingDrain);
  }

  /**
   * Joins the queue. Wait for the result before the next pause or resume.
   *
   * @throws The broker's error. The same error is reported as `problem` until the next pause or resume.
   */
  async resume(): Promise<void> {
    if (!this.paused || this.#isClosing) return;
    let subscription: Subscription;
    try {
      subscription = await this.#subscribe();
    } catch (error) {
      this.#failure = MuonError.from(error);
      throw error;
    }
    if (this.#isClosing) return await subscription[Symbol.asyncDispose]();
    this.#currentSubscription = subscription;
    this.#failure = undefined;
    void Promise.resolve(subscription.closed).catch((error: Error) => error).then((reason) => {
      if (this.#currentSubscription === subscription && reason !== undefined) this.#closed.resolve(reason);
    });
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.#isClosing = true;
    await this.#currentSubscription?.drain(signal);
    await untilAborted(Promise.all(this.#pendingDrains), signal).catch(() => {});
    await this.#close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosing = true;
    await Promise.all([this.#currentSubscription?.[Symbol.asyncDispose](), this.#close()]);
  }

  async #close(): Promise<void> {
    this.#cancelHandlersController.abort();
    await Promise.all(this.#pendingDrains);
    this.#closed.resolve(undefined);
  }
}
