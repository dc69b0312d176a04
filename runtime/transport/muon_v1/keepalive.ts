/**
 * Checks with PING whether the peer still responds, and measures the round-trip time.
 *
 * @module
 */

import { WheelTimer } from "../../base/util/timer_wheel.ts";
import type { CallingSession } from "./client_stream.ts";
import type { WireOptions } from "./limits.ts";

/** The connection that a {@link Keepalive} watches. */
export interface KeepaliveContext
  extends Pick<CallingSession, "clock" | "wheel" | "options" | "sender" | "greeted" | "now"> {
  /**
   * Makes new calls wait until the peer sends something, if {@link Keepalive.doubtful}. Returns whether they start to
   * wait now.
   */
  doubt(): boolean;
  /** Called with the reason when the peer is considered dead. */
  dead(detail: string): void;
  /** Called with the reason when nothing arrived after {@link Keepalive.probe}. */
  mute(detail: string): void;
}

/**
 * Round-trip time, in ms, up to which the peer counts as near. On a slower connection, a large frame could take longer
 * than the timeout of a probe.
 */
const NEAR = 50;

/**
 * Most PINGs that follow each other at once when a connection opens, while a round trip takes at least so many ms. The
 * first ones also measure how long both processes take to load their code.
 */
const OPENING = { pings: 3, slow: 5 } as const;

/** How late the peer's PING may be before the connection counts as doubtful, in ms. */
const LATE = 1_000;
/** How long to wait for a response to a probe, in ms. */
const PROBE = 1_000;
/** How long {@link Keepalive.confirm} waits, in ms. */
const CONFIRM = 2_000;

/** Reports the peer as dead if it sends no HELLO, or nothing at all for too long. */
export class Keepalive extends WheelTimer {
  /** Whether anything arrived since the last check. */
  heard = false;
  /** Smoothed round-trip time of PING, in ms; `undefined` before the first PONG. */
  rtt: number | undefined;
  /** Shortest round trip so far, in ms; 0 before the first PONG. A peer that was blocked does not raise it. */
  fastest = 0;
  readonly #context: KeepaliveContext;
  /** Number of checks in a row without a new message. */
  #silent = 0;
  #pings = 0;
  /** When the last PING was sent. */
  #pinged = 0;
  /**
   * Wall clock minus steady clock at the last PING, in ms. It grows while the machine sleeps, because the steady clock
   * stops.
   */
  #ahead = 0;
  /** Whether the last PING is one of the {@link OPENING} after the first. */
  #isRepeat = false;
  #probing = false;
  #confirming: PromiseWithResolvers<void> | undefined;

  constructor(context: KeepaliveContext) {
    super();
    this.#context = context;
    context.wheel.set(this, context.clock.now() + context.options.patience);
  }

  /** Whether the peer is known to be near. */
  get near(): boolean {
    return this.rtt !== undefined && this.rtt <= NEAR;
  }

  /** Whether the connection may be lost, because nothing arrived for a long time or this machine was asleep. */
  get doubtful(): boolean {
    const { clock, now, options } = this.#context;
    const most = options.ping + LATE;
    const steady = clock.now();
    return steady - now > most || clock.wall() - steady - this.#ahead > most;
  }

  /** Sends a PING and expects a response soon. */
  probe(): void {
    this.heard = false;
    this.#probing = true;
    this.#ping(PROBE);
  }

  /** Resolves when the peer has read everything that was sent so far, after 2 s, or when the connection is over. */
  confirm(): Promise<void> {
    if (this.#confirming === undefined) {
      this.#confirming = Promise.withResolvers();
      this.#ping();
    }
    return this.#confirming.promise;
  }

  /** Called when HELLO arrives. */
  greet(): void {
    this.#ping();
  }

  /** Called when a PONG arrives. */
  pong(payload: Uint8Array, now: number): void {
    if (new DataView(payload.buffer, payload.byteOffset).getUint32(4) !== this.#pings) return;
    this.#confirming?.resolve();
    const sample = Math.max(0, now - this.#pinged);
    this.fastest = this.rtt === undefined ? sample : Math.min(this.fastest, sample);
    const wasRepeat = this.#isRepeat;
    this.#isRepeat = this.#pings < OPENING.pings && this.fastest >= OPENING.slow;
    if (this.#isRepeat) this.#ping();
    // A repeat finds a shorter time, but should not weigh as much as a measurement that is 15 s later.
    if (wasRepeat) return;
    // Smoothed like TCP's round-trip time, see RFC 6298 §2.
    this.rtt = this.rtt === undefined ? sample : this.rtt + (sample - this.rtt) / 8;
  }

  /** Called when the connection is over. */
  stop(): void {
    this.#context.wheel.cancel(this);
    this.#confirming?.resolve();
  }

  /** Sends a PING, or reports the peer as dead. */
  fire(): void {
    this.#confirming?.resolve();
    const { clock, wheel, options, greeted } = this.#context;
    if (!greeted) return this.#context.dead(`no HELLO came within ${options.patience} ms`);
    // The timer is late, so this machine was asleep. New calls wait until it is clear that the connection still works.
    if (clock.now() - this.at > LATE && this.#context.doubt()) return;
    if (this.#probing && !this.heard) {
      this.#context.mute(`it has not answered a PING within ${PROBE} ms, after a long silence`);
    }
    this.#probing = false;
    this.#silent = this.heard ? 0 : this.#silent + 1;
    const { checks, step, timeout } = scheduleOf(options);
    if (this.#silent >= checks) {
      return this.#context.dead(`nothing came for ${timeout} ms, not even for a PING`);
    }
    const due = this.#pinged + options.ping;
    if (this.heard && step < options.ping && this.at < due) return wheel.set(this, due);
    this.heard = false;
    this.#ping();
  }

  #ping(wait = this.#confirming === undefined ? scheduleOf(this.#context.options).step : CONFIRM): void {
    const { clock, wheel, sender } = this.#context;
    sender.trim();
    const payload = new Uint8Array(8);
    new DataView(payload.buffer).setUint32(4, ++this.#pings);
    this.#pinged = clock.now();
    this.#ahead = clock.wall() - this.#pinged;
    sender.ping(payload, false);
    wheel.set(this, this.#pinged + wait);
  }
}

/**
 * Divides the time that the peer has for an answer into checks. There are at least two, because after this process was
 * blocked, the timer fires before the socket is read.
 */
function scheduleOf(
  { ping, pingTimeout: timeout = 2 * ping }: WireOptions,
): { readonly checks: number; readonly step: number; readonly timeout: number } {
  const checks = Math.max(2, Math.ceil(timeout / ping));
  return { checks, step: timeout / checks, timeout };
}
