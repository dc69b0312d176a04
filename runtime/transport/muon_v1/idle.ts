/**
 * Lets the process exit while connections are open, so that a client need not close them.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { MessageSocket } from "../../base/http/host.ts";
import { type TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import { backoff } from "../../base/util/backoff.ts";
import type { Connection } from "../transport.ts";

/** Interval between checks for open calls, in ms. */
const IDLE_CHECK_INTERVAL = 50;
/**
 * How long a connection may be idle before it is closed, in ms. The time starts at `first` and doubles after each
 * close, up to `longest`.
 */
const IDLE_CLOSE_DELAYS = { first: 1_000, longest: 60_000 };

/** What the connections of a transport share. */
export interface IdleContext {
  /** The clock. */
  readonly clock: Clock;
  /** Runs the timers. */
  readonly wheel: TimerWheel;
  /** How many connections were closed because they were idle. Each doubles the idle time of the next. @default {0} */
  idleCloseCount?: number;
}

/**
 * Makes a connection keep the process alive only while calls are open. Some sockets always keep the process alive. Such
 * a socket is closed when it is idle, and the next call connects again. If the process does not exit after that,
 * something else keeps it alive, so the next idle connection stays open twice as long.
 */
export class Idle extends WheelTimer {
  readonly #socket: MessageSocket;
  readonly #connection: Connection;
  readonly #context: IdleContext;
  /** Whether a call was made since the last check. */
  #wasUsed = false;
  #keepsProcessAlive = true;
  /** Whether the connection was idle at the last check. */
  #wasIdle = false;

  /** @param connection The connection that uses the socket. It must only make calls, and serve none. */
  constructor(socket: MessageSocket, connection: Connection, context: IdleContext) {
    super();
    this.#socket = socket;
    this.#connection = connection;
    this.#context = context;
    this.#scheduleCheck(IDLE_CHECK_INTERVAL);
  }

  /** Called before each call is made. */
  use(): void {
    this.#wasUsed = true;
    if (!this.#keepsProcessAlive) this.#keepProcessAlive();
  }

  /** Called when the connection starts to close. The socket keeps the process alive until it is closed. */
  closing(): void {
    this.closed();
    this.#socket.hold?.(true);
  }

  /** Called when the connection is closed. */
  closed(): void {
    this.#context.wheel.cancel(this);
  }

  /** Called by the timer. Checks for open calls, and releases or closes the socket if there are none. */
  fire(): void {
    const isBusy = this.#wasUsed || this.#connection.inflight > 0;
    this.#wasUsed = false;
    if (isBusy) {
      this.#wasIdle = false;
      return this.#scheduleCheck(IDLE_CHECK_INTERVAL);
    }
    if (this.#socket.hold!(false)) {
      this.#keepsProcessAlive = false;
      return;
    }
    const { idleCloseCount = 0 } = this.#context;
    if (!this.#wasIdle) {
      this.#wasIdle = true;
      return this.#scheduleCheck(backoff(IDLE_CLOSE_DELAYS, idleCloseCount + 1));
    }
    this.#context.idleCloseCount = idleCloseCount + 1;
    void this.#connection[Symbol.asyncDispose]();
  }

  #keepProcessAlive(): void {
    this.#keepsProcessAlive = true;
    this.#socket.hold?.(true);
    this.#scheduleCheck(IDLE_CHECK_INTERVAL);
  }

  #scheduleCheck(ms: number): void {
    const { clock, wheel } = this.#context;
    wheel.set(this, clock.now() + ms);
  }
}
