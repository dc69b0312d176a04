/**
 * The streams that a service or a gateway is sending. A stop ends the endless ones, and names the others if it waits for them.
 *
 * @module
 */

import { endOfEndless } from "../model/endless.ts";
import type { MuonError } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";

/** How long a stop waits before it names the streams, in ms. A process manager may kill the process before the stop's timeout. */
const PATIENCE = 3_000;

/** A stream that is being sent. */
export interface RunningStream {
  /** Name of its service. */
  readonly service: string;
  /** Name of its endpoint. */
  readonly endpoint: string;
  /** Ends it, if it is endless. @default {a stop waits for it} */
  readonly end?: ((error: MuonError) => void) | undefined;
}

/** The call of a stream. It may be over long before its handler has ended. */
interface Call {
  readonly over?: boolean;
}

/** Knows the streams of one process. */
export class RunningStreams {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #streams = new Map<Call, RunningStream>();
  #isStopping = false;
  /** Cancels the warning, while that is due. */
  #cancel: (() => void) | undefined;

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Adds the stream of a call, unless it is known. During a stop, an endless one is ended at once. */
  add(call: Call, stream: RunningStream): void {
    if (this.#isStopping && stream.end !== undefined) stream.end(endOfEndless());
    else if (!this.#streams.has(call)) this.#streams.set(call, stream);
  }

  /** Forgets a call, whether or not it has a stream. */
  delete(call: Call): void {
    if (this.#streams.size > 0 && this.#streams.delete(call) && this.#streams.size === 0) this.#cancel?.();
  }

  /**
   * Ends the endless streams, and warns if others are still open after a while.
   *
   * @param deadline Aborted when the stop has run out of time.
   */
  stop(deadline: AbortSignal): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    for (const [call, { end }] of this.#streams) {
      if (end === undefined) continue;
      this.#streams.delete(call);
      end(endOfEndless());
    }
    if (this.#streams.size === 0 || deadline.aborted) return;
    // The listeners of transports may have ended the calls before this one runs.
    const waiting = [...this.#streams].filter(([call]) => call.over !== true);
    const warn = (streams: typeof waiting): void => {
      this.#cancel!();
      this.#warn(streams.map(([, stream]) => stream));
    };
    const atDeadline = (): void => warn(waiting.filter(([call]) => this.#streams.has(call)));
    const timer = this.#clock.after(PATIENCE, () => warn([...this.#streams].filter(([call]) => !call.over)), {
      background: true,
    });
    deadline.addEventListener("abort", atDeadline);
    this.#cancel = () => {
      timer.cancel();
      deadline.removeEventListener("abort", atDeadline);
    };
  }

  #warn(streams: readonly RunningStream[]): void {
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
