/**
 * Pings the client of a method's WebSocket, and closes the socket when that client has vanished.
 *
 * @module
 */

import type { Clock, Timer } from "../../runtime/base/system/clock.ts";
import { PING_INTERVAL, type PingableSocket } from "../../runtime/base/http/pings.ts";

/**
 * The number of ping intervals without a sign of life after which a client counts as gone. It has then been silent for
 * 50 to 75 s.
 */
const SILENT_INTERVALS = 2;

/**
 * Pings a socket, and terminates it if its client shows no sign of life. A sign of life is a frame from the client, or
 * a shrinking backlog in the send buffer. Data that was sent without waiting proves nothing, because the kernel also
 * accepts data for a client that is gone. The class counts intervals instead of reading the clock, so time during which
 * this process was frozen does not count.
 */
export class SocketPings {
  /** A message that is sent with each ping. @default {nothing} */
  heartbeat: Uint8Array | undefined;
  readonly #socket: PingableSocket;
  readonly #clock: Clock;
  #timer: Timer;
  #silentIntervals = 0;
  /** The value of `socket.received` at the last ping. */
  #receivedAtLastPing: number | undefined;
  /**
   * The bytes that were in the send buffer at the last ping, plus those sent since. It is 0 if the buffer was empty at
   * that ping.
   */
  #backlogBytes = 0;

  constructor(socket: PingableSocket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
    this.#timer = this.#schedulePing();
  }

  /** Call this method with the size of each message that is sent. */
  sent(bytes: number): void {
    if (this.#backlogBytes > 0) this.#backlogBytes += bytes;
  }

  /** Ends the pings. */
  stop(): void {
    this.#timer.cancel();
  }

  #schedulePing(): Timer {
    return this.#clock.after(PING_INTERVAL, () => this.#ping(), { background: true, routine: true });
  }

  #ping(): void {
    const socket = this.#socket;
    const { received } = socket;
    // Do not judge the client under a virtual clock, which leaves a real client no time to respond.
    const canDetectSilence = received !== undefined && !this.#clock.virtual;
    const isSilent = canDetectSilence && received === this.#receivedAtLastPing &&
      socket.buffered >= this.#backlogBytes;
    this.#silentIntervals = isSilent ? this.#silentIntervals + 1 : 0;
    if (this.#silentIntervals === SILENT_INTERVALS) return socket.terminate();
    this.#timer = this.#schedulePing();
    this.#receivedAtLastPing = received;
    // Read the buffer's size before the ping is sent, because with TLS every write counts as buffered for a moment.
    this.#backlogBytes = socket.buffered;
    socket.ping?.();
    if (this.heartbeat !== undefined) socket.send(this.heartbeat);
  }
}
