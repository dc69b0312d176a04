/**
 * Pings the client of a method's WebSocket, and closes the socket when that client has vanished.
 *
 * @module
 */

import type { Clock, Timer } from "../../runtime/system/clock.ts";
import { PING_INTERVAL, type PingableSocket } from "../../runtime/system/pings.ts";

/** After so many intervals without a sign of life, a client counts as gone. It then has been silent for 50 to 75 s. */
const SILENT_INTERVALS = 2;

/**
 * A client shows that it is there by sending a frame, or by taking data that had to wait for it. Data that did not wait proves
 * nothing, because the kernel also accepts data for a client that is gone. The class counts intervals instead of reading
 * the clock, so the time in which this process was frozen does not count.
 */
export class SocketPings {
  /** Sent with each ping. @default {nothing} */
  heartbeat: Uint8Array | undefined;
  readonly #socket: PingableSocket;
  readonly #clock: Clock;
  #timer: Timer;
  #silentIntervals = 0;
  /** The value of `socket.received` at the last ping. */
  #received: number | undefined;
  /** Bytes that waited at the last ping, and those that were sent since; 0 if none waited. */
  #backlog = 0;

  constructor(socket: PingableSocket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
    this.#timer = this.#schedule();
  }

  /** Call this method with the size of each message that is sent. */
  sent(bytes: number): void {
    if (this.#backlog > 0) this.#backlog += bytes;
  }

  /** Ends the pings. */
  stop(): void {
    this.#timer.cancel();
  }

  #schedule(): Timer {
    return this.#clock.after(PING_INTERVAL, () => this.#ping(), { background: true, routine: true });
  }

  #ping(): void {
    const socket = this.#socket;
    const { received } = socket;
    // A virtual clock leaves a real client no time to respond.
    const isJudged = received !== undefined && !this.#clock.virtual;
    const isSilent = isJudged && received === this.#received && socket.buffered >= this.#backlog;
    this.#silentIntervals = isSilent ? this.#silentIntervals + 1 : 0;
    if (this.#silentIntervals === SILENT_INTERVALS) return socket.terminate();
    this.#timer = this.#schedule();
    this.#received = received;
    // Read the buffer before the ping: with TLS, every write counts as buffered for a moment.
    this.#backlog = socket.buffered;
    socket.ping?.();
    if (this.heartbeat !== undefined) socket.send(this.heartbeat);
  }
}
