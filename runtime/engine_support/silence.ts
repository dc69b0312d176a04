/**
 * A timeout that measures how long a server is silent, so that a large transfer over a slow link does not fail.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";

/** Time between two looks at a transfer, in ms. */
export const LOOK = 1_000;
/** The slowest link that a request is given time for, in bytes per ms. A socket does not tell how much has left it. */
const SLOWEST = 100;

/** What the caller of a request can say about its transfer. */
export interface TransferOptions {
  /** Size of the request in bytes. A large request gets time to reach the server. @default {0} */
  readonly sends?: number | undefined;
  /** Called once a second while the request or its response is on its way. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}

/** Options of {@link afterSilence}. */
export interface SilenceOptions extends TransferOptions {
  /** How long the server may be silent, in ms. */
  readonly timeout: number;
  /** Returns whether a part of the response has arrived since the last call. The first result is ignored. */
  readonly hasReceived: () => boolean;
}

/** Returns how long a request of some bytes may take to reach the server, in ms. */
export function timeToSend(bytes: number): number {
  return Math.floor(bytes / SLOWEST);
}

/** Calls back when the server has been silent for too long. A request that ends within a second costs only a timer. */
export function afterSilence(
  clock: Pick<Clock, "after">,
  options: SilenceOptions,
  silent: () => void,
): Timer {
  const { timeout, sends = 0 } = options;
  let waited = 0;
  let deadline = timeout;
  let timer: Timer;
  const wait = (): void => {
    const pause = Math.min(LOOK, deadline - waited);
    waited += pause;
    timer = clock.after(pause, look);
  };
  const look = (): void => {
    const isReceiving = options.hasReceived() && waited > LOOK;
    if (isReceiving || waited <= timeToSend(sends)) {
      deadline = waited + timeout;
      options.progressed?.();
    }
    if (waited < deadline) wait();
    else silent();
  };
  wait();
  return { cancel: () => timer.cancel() };
}
