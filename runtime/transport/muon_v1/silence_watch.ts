/**
 * Detects when calls wait and the peer sends nothing, not even a response to a PING. The client then diagnoses the
 * connection.
 *
 * @module
 */

import { sleep } from "../../base/system/clock.ts";
import { untilAborted } from "../../base/util/async.ts";
import { type TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import type { Connection, Finding, Silence } from "../transport.ts";
import type { Outgoing } from "./client_calls.ts";
import type { InboxContext } from "./receive_stream.ts";

/** How long calls wait without any message from the peer before a PING is sent, in ms. One round trip is added. */
export const SILENCE_BEFORE_PING = 500;
/**
 * The wait before a PING is at least this fraction of the time since the last call, so that a call that takes hours
 * needs few PINGs.
 */
const PING_DELAY_FRACTION = 1 / 16;
/** How long the peer has to respond to a PING, in ms. Two round trips are added. */
export const PING_RESPONSE_TIMEOUT = 250;
/**
 * The lowest network speed that is assumed, in bytes per ms. A message that could still be in transit at this speed
 * does not count as lost.
 */
const MIN_BYTES_PER_MS = 32;

/** The payload of a PING that is not used to measure the round trip, because the peer may be blocked. */
const UNTIMED_PING_PAYLOAD = new Uint8Array(8);

/** The connection that a {@link SilenceWatch} watches. */
export interface WatchedSession extends Pick<InboxContext, "clock" | "sender" | "received" | "now"> {
  /** The calls that this side made. */
  readonly outgoing: Outgoing;
  /** Shortest round trip so far, in ms. */
  readonly fastest: number;
}

/** Options of a {@link SilenceWatch}. */
export interface SilenceWatchOptions {
  /** Runs the timer. It is separate from the timer wheel for deadlines, whose timer this watch would keep resetting. */
  readonly wheel: TimerWheel;
  /** Called when a silence begins. */
  readonly listener: (silence: Silence) => void;
  /**
   * Queries the peer of another connection for the number of messages that it has read from this connection. See
   * `Progress.ask`.
   */
  readonly askProgress: (over: Connection) => Promise<number | undefined>;
}

/** Watches one connection for silence. It sets a timer only while calls are open. */
export class SilenceWatch extends WheelTimer {
  readonly #session: WatchedSession;
  readonly #options: SilenceWatchOptions;
  #isWatching = false;
  #isOver = false;
  /**
   * How many messages had arrived when the last call was made. As long as no further message has arrived, the peer owes
   * a response.
   */
  #receivedAtLastCall = -1;
  /** When the first call since the last received message was made, in ms on the monotonic clock. */
  #calledAt = 0;
  /** How many messages had arrived when the last PING was sent. */
  #receivedAtLastPing = -1;
  #silence: AbortController | undefined;

  constructor(session: WatchedSession, options: SilenceWatchOptions) {
    super();
    this.#session = session;
    this.#options = options;
  }

  /** Whether the connection is currently silent. */
  get isSilent(): boolean {
    return this.#silence !== undefined;
  }

  /** Called when a call is made. */
  called(): void {
    const { received, clock } = this.#session;
    if (this.#receivedAtLastCall === received) return;
    this.#receivedAtLastCall = received;
    this.#calledAt = clock.now();
    const dueAt = this.#calledAt + SILENCE_BEFORE_PING + this.#session.fastest;
    if (!this.#isWatching || this.at > dueAt) this.#checkAt(dueAt);
  }

  /** Called when a message arrives. */
  heard(): void {
    if (this.#silence === undefined) return;
    this.#silence.abort();
    this.#silence = undefined;
    this.#checkAt(this.#session.now + SILENCE_BEFORE_PING);
  }

  /** Called when the connection is over. */
  stop(): void {
    this.#isOver = true;
    this.#options.wheel.cancel(this);
    this.#silence?.abort();
  }

  /** Sends a PING if calls have waited long enough, or reports a silence if that PING has had no response. */
  fire(): void {
    const { received, clock, outgoing, sender, now: heardAt } = this.#session;
    if (this.#receivedAtLastPing === received) return this.#beginSilence();
    // A response is still owed for a call that has timed out. Otherwise calls with short timeouts would never detect
    // the silence.
    const isResponseOwed = this.#receivedAtLastCall === received;
    const pingDelay = Math.max(SILENCE_BEFORE_PING, (heardAt - this.#calledAt) * PING_DELAY_FRACTION);
    const dueAt = Math.max(heardAt, this.#calledAt) + pingDelay + this.#session.fastest;
    const now = clock.now();
    if (now < dueAt && (isResponseOwed || outgoing.size > 0)) return this.#checkAt(dueAt);
    if (!isResponseOwed && !outgoing.awaitsResponse) {
      this.#isWatching = false;
      return;
    }
    this.#receivedAtLastPing = received;
    sender.ping(UNTIMED_PING_PAYLOAD, false);
    this.#checkAt(now + this.#responseTimeout);
  }

  get #responseTimeout(): number {
    return PING_RESPONSE_TIMEOUT + 2 * this.#session.fastest;
  }

  #checkAt(time: number): void {
    if (this.#isOver) return;
    this.#isWatching = true;
    this.#options.wheel.set(this, time);
  }

  #beginSilence(): void {
    const session = this.#session;
    const { signal } = this.#silence = new AbortController();
    this.#options.listener({
      ended: signal,
      answerTime: this.#responseTimeout,
      compareWith: (second) => this.#compareWith(second, signal),
      report: (finding: Finding) => session.outgoing.report(finding),
      moveUnsent: () => session.outgoing.moveUnsent(),
    });
  }

  /**
   * Finds out over a second connection whether the node still reads from this connection. A large message on a slow
   * network also looks like silence. But then the node's count of read messages rises: it reads this side's PINGs or,
   * if this side sends the large message, eventually reads that message.
   */
  async #compareWith(second: Connection, signal: AbortSignal): Promise<Finding | undefined> {
    const { clock, sender } = this.#session;
    const step = this.#responseTimeout;
    let previousReadCount: number | undefined;
    for (let stalledTime = 0;;) {
      const readCount = await untilAborted(this.#options.askProgress(second), signal);
      if (readCount === undefined) return undefined;
      if (readCount === 0) return "unknown";
      stalledTime = readCount === previousReadCount ? stalledTime + step : 0;
      // Wait for at least two rounds without progress, because a node that was blocked may read the second connection
      // before the first.
      if (stalledTime >= 2 * step + sender.largestAfter(readCount) / MIN_BYTES_PER_MS) return "cut_off";
      previousReadCount = readCount;
      sender.ping(UNTIMED_PING_PAYLOAD, false);
      await sleep(clock, step, { signal, background: true });
    }
  }
}
