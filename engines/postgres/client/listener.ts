/**
 * One connection for all channels that a process listens to on a server.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { Listening, PostgresConnection } from "./connection.ts";

/** Pause before the remaining channels get a new connection, in ms. */
const RETRY = 200;

/** A channel, and who listens to it. */
export interface Subscription {
  /** Identifies the subscriptions that end together. */
  readonly owner: object;
  /** The name for `LISTEN`. */
  readonly channel: string;
  /** Called with each notification, and without one if some may have been missed. */
  readonly notified: (payload?: string) => void;
}

/** Listens for several owners. */
export class PostgresListener {
  readonly #connect: () => PostgresConnection;
  readonly #clock: Clock;
  /** Each subscription, with the connection on which it was made. */
  readonly #subscriptions = new Map<
    Subscription,
    { readonly connection: PostgresConnection; readonly listening: Promise<Listening> }
  >();
  #connection: PostgresConnection | undefined;
  #retry: Timer | undefined;

  constructor(connect: () => PostgresConnection, clock: Clock) {
    this.#connect = connect;
    this.#clock = clock;
  }

  /** Resolves once the server sends the notifications. */
  async add(subscription: Subscription): Promise<void> {
    try {
      await this.#listen(subscription);
    } catch (error) {
      this.#subscriptions.delete(subscription);
      throw error;
    }
  }

  /** Ends the subscriptions of an owner. If the owner has failed, the server may be silent, so the others get a new connection. */
  async remove(owner: object, { hasFailed }: { readonly hasFailed: boolean }): Promise<void> {
    const own = [...this.#subscriptions].filter(([subscription]) => subscription.owner === owner);
    if (own.length === 0) return;
    for (const [subscription] of own) this.#subscriptions.delete(subscription);
    if (hasFailed || this.#subscriptions.size === 0) return await this.#replace();
    // This fails only if the connection is lost, and the subscription with it.
    for (const [, { listening }] of own) listening.then(({ unlisten }) => unlisten()).catch(() => {});
  }

  async #listen(subscription: Subscription): Promise<void> {
    const connection = this.#connection ??= this.#connect();
    const listening = connection.listen(subscription.channel, subscription.notified);
    this.#subscriptions.set(subscription, { connection, listening });
    try {
      await listening;
    } catch (error) {
      // Version 3 of the package would return this error for ever.
      if (this.#connection === connection) void this.#replace();
      throw error;
    }
  }

  async #replace(): Promise<void> {
    const old = this.#connection;
    this.#connection = undefined;
    this.#retry?.cancel();
    // Like the connection, this timer keeps the process alive.
    if (this.#subscriptions.size > 0) {
      this.#retry = this.#clock.after(RETRY, this.#listenAgain, { background: false });
    }
    await old?.close();
  }

  readonly #listenAgain = (): void => {
    for (const [subscription, { connection }] of this.#subscriptions) {
      if (connection !== this.#connection) this.#listen(subscription).catch(() => {});
    }
  };
}
