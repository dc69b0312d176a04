/**
 * Ends a connection that has reached its maximum age, without failing a call. The first GOAWAY refuses no call, and only
 * sends the caller's next ones to a new connection. The second follows when no call can be on its way any more.
 *
 * @module
 */

import { mayHaveWaitingCalls, RENEWAL_PAUSE } from "../../system/connection_times.ts";
import { WheelTimer } from "../../util/timer_wheel.ts";
import type { MuonConnection } from "./connection.ts";
import type { IdleContext } from "./idle.ts";

/** How long calls are still accepted after the first GOAWAY, in ms. A busy caller may read it late. */
export const GRACE = 30_000;

/** The timer of one connection that a client opened. */
export class Renewal extends WheelTimer {
  readonly #connection: MuonConnection;
  readonly #context: IdleContext & { readonly maxStreams: number };
  #announced = false;

  constructor(connection: MuonConnection, context: IdleContext & { readonly maxStreams: number }) {
    super();
    this.#connection = connection;
    this.#context = context;
  }

  /** Renews the connection after so many ms, unless it is over by then. */
  start(age: number): void {
    this.#wait(age);
    void this.#connection.closed.then(() => this.#context.wheel.cancel(this));
  }

  fire(): void {
    const connection = this.#connection;
    if (this.#announced) return void connection.drain().then(() => connection[Symbol.asyncDispose]());
    if (mayHaveWaitingCalls(connection.serving, this.#context.maxStreams)) return this.#wait(RENEWAL_PAUSE);
    this.#announced = true;
    connection.announceRenewal();
    this.#wait(GRACE);
  }

  #wait(ms: number): void {
    const { wheel, clock } = this.#context;
    wheel.set(this, clock.now() + ms);
  }
}
