/**
 * Closes a connection that has reached its maximum age, without failing a call. The first GOAWAY refuses no call, and
 * only makes the caller use a new connection for its next calls. The second GOAWAY follows when no call can still be in
 * transit.
 *
 * @module
 */

import { mayHaveWaitingCalls, RENEWAL_PAUSE } from "../../base/http/connection_times.ts";
import { WheelTimer } from "../../base/util/timer_wheel.ts";
import type { MuonConnection } from "./connection.ts";
import type { IdleContext } from "./idle.ts";

/** How long calls are still accepted after the first GOAWAY, in ms. A busy caller may read the GOAWAY late. */
export const RENEWAL_GRACE_PERIOD = 30_000;

/** The timer that renews one accepted connection at its maximum age. */
export class Renewal extends WheelTimer {
  readonly #connection: MuonConnection;
  readonly #context: IdleContext & { readonly maxStreams: number };
  #isAnnounced = false;

  constructor(connection: MuonConnection, context: IdleContext & { readonly maxStreams: number }) {
    super();
    this.#connection = connection;
    this.#context = context;
  }

  /** Renews the connection after `age` ms, unless it is closed by then. */
  start(age: number): void {
    this.#fireAfter(age);
    void this.#connection.closed.then(() => this.#context.wheel.cancel(this));
  }

  fire(): void {
    const connection = this.#connection;
    if (this.#isAnnounced) return void connection.drain().then(() => connection[Symbol.asyncDispose]());
    if (mayHaveWaitingCalls(connection.serving, this.#context.maxStreams)) {
      return this.#fireAfter(RENEWAL_PAUSE);
    }
    this.#isAnnounced = true;
    connection.announceRenewal();
    this.#fireAfter(RENEWAL_GRACE_PERIOD);
  }

  #fireAfter(ms: number): void {
    const { wheel, clock } = this.#context;
    wheel.set(this, clock.now() + ms);
  }
}
