/**
 * One connection for all channels that a process listens to on a server.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { ChannelListening, PostgresConnection } from "./connection.ts";

/** The pause before the remaining channels are subscribed on a new connection, in ms. */
const RETRY_DELAY = 200;

/** A channel, and the callback that listens to it. */
export interface Subscription {
  /** The owner of the subscription. All subscriptions of an owner end together. */
  readonly owner: object;
  /** The channel name for `LISTEN`. */
  readonly channel: string;
  /** Called with the payload of each notification, and without a payload if notifications may have been missed. */
  readonly notified: (payload?: string) => void;
}

/** Listens to the channels of several owners, on one shared connection. */
export class PostgresListener {
  readonly #connect: () => PostgresConnection;
  readonly #clock: Clock;
  /** Each subscription, with the connection on which it was made. */
  readonly #subscriptions = new Map<
    Subscription,
    { readonly connection: PostgresConnection; readonly listening: Promise<ChannelListening> }
  >();
  #connection: PostgresConnection | undefined;
  #retryTimer: Timer | undefined;

  constructor(connect: () => PostgresConnection, clock: Clock) {
    this.#connect = connect;
    this.#clock = clock;
  }

  /** Adds a subscription. Resolves once the server has confirmed it, and will send its notifications. */
  async add(subscription: Subscription): Promise<void> {
    try {
      await this.#startListening(subscription);
    } catch (error) {
      this.#subscriptions.delete(subscription);
      throw error;
    }
  }

  /**
   * Ends the subscriptions of an owner. If the owner has failed, the server may have stopped responding, so the other
   * subscriptions move to a new connection.
   */
  async remove(owner: object, { hasFailed }: { readonly hasFailed: boolean }): Promise<void> {
    const ownedSubscriptions = [...this.#subscriptions].filter(([subscription]) =>
      subscription.owner === owner
    );
    if (ownedSubscriptions.length === 0) return;
    for (const [subscription] of ownedSubscriptions) this.#subscriptions.delete(subscription);
    if (hasFailed || this.#subscriptions.size === 0) return await this.#replaceConnection();
    // Ignore errors: `unlisten` fails only if the connection is lost, which ends the subscription too.
    for (const [, { listening }] of ownedSubscriptions) {
      listening.then(({ unlisten }) => unlisten()).catch(() => {});
    }
  }

  async #startListening(subscription: Subscription): Promise<void> {
    const connection = this.#connection ??= this.#connect();
    const listenPromise = connection.listen(subscription.channel, subscription.notified);
    this.#subscriptions.set(subscription, { connection, listening: listenPromise });
    try {
      await listenPromise;
    } catch (error) {
      // Replace the connection, because version 3 of the driver would keep returning this error.
      if (this.#connection === connection) void this.#replaceConnection();
      throw error;
    }
  }

  async #replaceConnection(): Promise<void> {
    const oldConnection = this.#connection;
    this.#connection = undefined;
    this.#retryTimer?.cancel();
    // Like the connection, this timer keeps the process alive.
    if (this.#subscriptions.size > 0) {
      this.#retryTimer = this.#clock.after(RETRY_DELAY, this.#restoreSubscriptions, { background: false });
    }
    await oldConnection?.close();
  }

  readonly #restoreSubscriptions = (): void => {
    for (const [subscription, { connection }] of this.#subscriptions) {
      if (connection !== this.#connection) this.#startListening(subscription).catch(() => {});
    }
  };
}
