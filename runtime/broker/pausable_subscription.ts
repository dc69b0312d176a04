/**
 * A member of a queue that can leave the queue for a while.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { untilAborted } from "../util/async.ts";
import type { Subscription } from "./broker.ts";

/**
 * Pauses by ending its subscription, and resumes with a new one. This works with every broker. A member that only stopped
 * taking messages would keep its partitions, and the messages that its server pushes. It begins paused.
 */
export class PausableSubscription implements Subscription {
  readonly #subscribe: () => Promise<Subscription>;
  readonly #closed = Promise.withResolvers<Error | undefined>();
  readonly closed: Promise<Error | undefined> = this.#closed.promise;
  /** Aborted when the handlers of former subscriptions must end. */
  readonly #cut = new AbortController();
  /** Former subscriptions whose handlers still run. */
  readonly #draining = new Set<Promise<void>>();
  #current: Subscription | undefined;
  #failure: Error | undefined;
  #ending = false;

  /** @param subscribe Joins the queue. */
  constructor(subscribe: () => Promise<Subscription>) {
    this.#subscribe = subscribe;
  }

  /** Whether it is outside of its queue. */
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
    const draining: Promise<void> = current.drain(this.#cut.signal)
      .finally(() => current[Symbol.asyncDispose]())
      // The broker delivers again what a member has not acknowledged.
      .catch(() => {})
      .finally(() => this.#draining.delete(draining));
    this.#draining.add(draining);
  }

  /**
   * Joins the queue. Wait for the result before the next pause or resume.
   *
   * @throws The error of the broker, which is also the `problem` until the next pause or resume.
   */
  async resume(): Promise<void> {
    if (!this.paused || this.#ending) return;
    let joined: Subscription;
    try {
      joined = await this.#subscribe();
    } catch (error) {
      this.#failure = MuonError.from(error);
      throw error;
    }
    if (this.#ending) return await joined[Symbol.asyncDispose]();
    this.#current = joined;
    this.#failure = undefined;
    void Promise.resolve(joined.closed).catch((error: Error) => error).then((reason) => {
      if (this.#current === joined && reason !== undefined) this.#closed.resolve(reason);
    });
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.#ending = true;
    await this.#current?.drain(signal);
    await untilAborted(Promise.all(this.#draining), signal).catch(() => {});
    await this.#close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending = true;
    await Promise.all([this.#current?.[Symbol.asyncDispose](), this.#close()]);
  }

  async #close(): Promise<void> {
    this.#cut.abort();
    await Promise.all(this.#draining);
    this.#closed.resolve(undefined);
  }
}
