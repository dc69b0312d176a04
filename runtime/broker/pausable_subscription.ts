/**
 * A consumer that can leave its queue temporarily.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { untilAborted } from "../util/async.ts";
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
  readonly #draining = new Set<Promise<void>>();
  #current: Subscription | undefined;
  #failure: Error | undefined;
  #isClosing = false;

  /** @param subscribe Joins the queue. */
  constructor(subscribe: () => Promise<Subscription>) {
    this.#subscribe = subscribe;
  }

  /** Whether the consumer is currently unsubscribed from its queue. */
  get paused(): boolean {
    return this.#current === undefined;
  }

  get problem(): Error | undefined {
    return this.#failure ?? this.#current?.problem;
  }

  get warnings(): readonly string[] | undefined {
    return this.#current?.warnings;
  }

  /** Takes no more messages. Running handlers finish, and the other messages go back to the queue. */
  pause(): void {
    const current = this.#current;
    this.#current = undefined;
    this.#failure = undefined;
    if (current === undefined) return;
    const draining: Promise<void> = current.drain(this.#cancelHandlersController.signal)
      .finally(() => current[Symbol.asyncDispose]())
      // Ignore errors: the broker redelivers the messages that a consumer has not acknowledged.
      .catch(() => {})
      .finally(() => this.#draining.delete(draining));
    this.#draining.add(draining);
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
    this.#current = subscription;
    this.#failure = undefined;
    void Promise.resolve(subscription.closed).catch((error: Error) => error).then((reason) => {
      if (this.#current === subscription && reason !== undefined) this.#closed.resolve(reason);
    });
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.#isClosing = true;
    await this.#current?.drain(signal);
    await untilAborted(Promise.all(this.#draining), signal).catch(() => {});
    await this.#close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosing = true;
    await Promise.all([this.#current?.[Symbol.asyncDispose](), this.#close()]);
  }

  async #close(): Promise<void> {
    this.#cancelHandlersController.abort();
    await Promise.all(this.#draining);
    this.#closed.resolve(undefined);
  }
}
