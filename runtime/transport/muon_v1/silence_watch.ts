/**
 * Notices when calls wait and the peer sends nothing, not even for a PING. The client then examines the connection.
 *
 * @module
 */

import { sleep } from "../../system/clock.ts";
import { untilAborted } from "../../util/async.ts";
import { type TimerWheel, WheelTimer } from "../../util/timer_wheel.ts";
import type { Connection, Finding, Silence } from "../transport.ts";
import type { Outgoing } from "./client_calls.ts";
import type { InboxContext } from "./receive_stream.ts";

/** Time for which calls wait without a message from the peer before it gets a PING, in ms, plus one round trip. */
export const QUIET = 500;
/** That time is at least this share of the time since the last call, so that a call that takes hours needs few PINGs. */
const SHARE_OF_WAIT = 1 / 16;
/** Time that the peer has for an answer, in ms, plus two round trips. */
export const ANSWER = 250;
/** Speed of the slowest link on which a message that is still under way is not taken for lost, in bytes per ms. */
const SLOWEST_LINK = 32;

/** A PING with this payload measures no round trip: the peer may be blocked. */
const UNTIMED = new Uint8Array(8);

/** The connection that a {@link SilenceWatch} watches. */
export interface WatchedSession extends Pick<InboxContext, "clock" | "sender" | "received" | "now"> {
  /** The calls that this side made. */
  readonly outgoing: Outgoing;
  /** Shortest round trip so far, in ms. */
  readonly fastest: number;
}

/** Options of a {@link SilenceWatch}. */
export interface SilenceWatchOptions {
  /** Runs the timer. It is not the wheel of the deadlines, whose timer it would set again and again. */
  readonly wheel: TimerWheel;
  /** Called when a silence begins. */
  readonly listener: (silence: Silence) => void;
  /** Asks over another connection how many messages its peer has read from this one, as `Progress.ask`. */
  readonly askProgress: (over: Connection) => Promise<number | undefined>;
}

/** Watches one connection. It sets a timer only while calls are open. */
export class SilenceWatch extends WheelTimer {
  readonly #session: WatchedSession;
  readonly #options: SilenceWatchOptions;
  #isWatching = false;
  #isOver = false;
  /** How many messages had arrived when the last call was made. While no more have arrived, the peer owes an answer. */
  #calledAfter = -1;
  /** When the first call after that message was made, in ms on the steady clock. */
  #calledAt = 0;
  /** How many messages had arrived when the last PING was sent. */
  #pingedAfter = -1;
  #silence: AbortController | undefined;

  constructor(session: WatchedSession, options: SilenceWatchOptions) {
    super();
    this.#session = session;
    this.#options = options;
  }

  /** Whether a silence lasts. */
  get isSilent(): boolean {
    return this.#silence !== undefined;
  }

  /** Called when a call is made. */
  called(): void {
    const { received, clock } = this.#session;
    if (this.#calledAfter === received) return;
    this.#calledAfter = received;
    this.#calledAt = clock.now();
    const due = this.#calledAt + QUIET + this.#session.fastest;
    if (!this.#isWatching || this.at > due) this.#checkAt(due);
  }

  /** Called when a message arrives. */
  heard(): void {
    if (this.#silence === undefined) return;
    this.#silence.abort();
    this.#silence = undefined;
    this.#checkAt(this.#session.now + QUIET);
  }

  /** Called when the connection is over. */
  stop(): void {
    this.#isOver = true;
    this.#options.wheel.cancel(this);
    this.#silence?.abort();
  }

  /** Sends a PING if calls have waited for long enough, or begins a silence if that PING has no answer. */
  fire(): void {
    const { received, clock, outgoing, sender, now: heardAt } = this.#session;
    if (this.#pingedAfter === received) return this.#begin();
    // A call that has timed out still counts: otherwise calls with short timeouts would never find the silence.
    const isOwed = this.#calledAfter === received;
    const quiet = Math.max(QUIET, (heardAt - this.#calledAt) * SHARE_OF_WAIT);
    const due = Math.max(heardAt, this.#calledAt) + quiet + this.#session.fastest;
    const now = clock.now();
    if (now < due && (isOwed || outgoing.size > 0)) return this.#checkAt(due);
    if (!isOwed && !outgoing.awaitsResponse) {
      this.#isWatching = false;
      return;
    }
    this.#pingedAfter = received;
    sender.ping(UNTIMED, false);
    this.#checkAt(now + this.#answerTime);
  }

  get #answerTime(): number {
    return ANSWER + 2 * this.#session.fastest;
  }

  #checkAt(time: number): void {
    if (this.#isOver) return;
    this.#isWatching = true;
    this.#options.wheel.set(this, time);
  }

  #begin(): void {
    const session = this.#session;
    const { signal } = this.#silence = new AbortController();
    this.#options.listener({
      ended: signal,
      answerTime: this.#answerTime,
      compareWith: (second) => this.#compareWith(second, signal),
      report: (finding: Finding) => session.outgoing.report(finding),
      moveUnsent: () => session.outgoing.moveUnsent(),
    });
  }

  /**
   * A large message on a slow link looks like silence, too. But then the node reads the PINGs that this side sends, or,
   * if the large message is this side's, it reads that message in the end.
   */
  async #compareWith(second: Connection, signal: AbortSignal): Promise<Finding | undefined> {
    const { clock, sender } = this.#session;
    const step = this.#answerTime;
    let before: number | undefined;
    for (let stalled = 0;;) {
      const read = await untilAborted(this.#options.askProgress(second), signal);
      if (read === undefined) return undefined;
      if (read === 0) return "unknown";
      stalled = read === before ? stalled + step : 0;
      // Two rounds, because a node that was blocked may read the second connection before the first.
      if (stalled >= 2 * step + sender.largestAfter(read) / SLOWEST_LINK) return "cut_off";
      before = read;
      sender.ping(UNTIMED, false);
      await sleep(clock, step, { signal, background: true });
    }
  }
}
