/**
 * Tracks the streams that a service or a gateway is sending. Shutdown ends the endless streams, and logs the names of
 * the others if it has to wait for them.
 *
 * @module
 */

import { endlessStreamStoppedError } from "../base/model/endless.ts";
import type { MuonError } from "../base/model/errors.ts";
import type { Clock } from "../base/system/clock.ts";
import type { Logger } from "../base/log/log.ts";

/**
 * How long shutdown waits before it logs the open streams, in ms. The delay is short, because a process manager may
 * kill the process before the shutdown times out.
 */
const WARNING_DELAY = 3_000;

/** A stream that is being sent. */
export interface RunningStream {
  /** Name of the stream's service. */
  readonly service: string;
  /** Name of the stream's endpoint. */
  readonly endpoint: string;
  /** Ends the stream with an error. Only an endless stream has this function. @default {shutdown waits for the stream} */
  readonly end?: ((error: MuonError) => void) | undefined;
}

/** The call that a stream belongs to. The call may be over long before its handler has ended. */
interface Call {
  readonly over?: boolean;
}

/** Tracks the open streams of one process. */
export class RunningStreams {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #streamsByCall = new Map<Call, RunningStream>();
  #isStopping = false;
  /** Cancels the scheduled warning about open streams. */
  #cancelWarning: (() => void) | undefined;

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Adds the stream of a call, unless the call is already tracked. During shutdown, an endless stream is ended at once. */
  add(call: Call, stream: RunningStream): void {
    if (this.#isStopping && stream.end !== undefined) stream.end(endlessStreamStoppedError());
    else if (!this.#streamsByCall.has(call)) this.#streamsByCall.set(call, stream);
  }

  /** Removes a call, whether or not it has a stream. */
  delete(call: Call): void {
    if (this.#streamsByCall.size > 0 && this.#streamsByCall.delete(call) && this.#streamsByCall.size === 0) {
      this.#cancelWarning?.();
    }
  }

  /**
   * Ends the endless streams, and warns if other streams are still open after a while.
   *
   * @param deadlineSignal Aborted when the shutdown has run out of time.
   */
  stop(deadlineSignal: AbortSignal): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    for (const [call, { end }] of this.#streamsByCall) {
      if (end === undefined) continue;
      this.#streamsByCall.delete(call);
      end(endlessStreamStoppedError());
    }
    if (this.#streamsByCall.size === 0 || deadlineSignal.aborted) return;
    // Note now which calls are still open. At the deadline, the abort listeners of transports may end the calls before
    // the listener below runs.
    const openStreams = [...this.#streamsByCall].filter(([call]) => call.over !== true);
    const warn = (streams: typeof openStreams): void => {
      this.#cancelWarning!();
      this.#warnOfOpenStreams(streams.map(([, stream]) => stream));
    };
    const warnAtDeadline = (): void => warn(openStreams.filter(([call]) => this.#streamsByCall.has(call)));
    const timer = this.#clock.after(
      WARNING_DELAY,
      () => warn([...this.#streamsByCall].filter(([call]) => !call.over)),
      {
        background: true,
      },
    );
    deadlineSignal.addEventListener("abort", warnAtDeadline);
    this.#cancelWarning = () => {
      timer.cancel();
      deadlineSignal.removeEventListener("abort", warnAtDeadline);
    };
  }

  #warnOfOpenStreams(streams: readonly RunningStream[]): void {
    if (streams.length === 0) return;
    this.#log.warn(
      "open streams delay the stop; if a stream never ends by itself, give its method the option endless: true",
      {
        methods: [...new Set(streams.map(({ service, endpoint }) => `${service} ${endpoint}`))].join(", "),
        streams: streams.length,
      },
    );
  }
}
