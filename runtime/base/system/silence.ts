/**
 * A timeout that measures how long a server is silent, so that a large transfer over a slow connection does not time
 * out.
 *
 * @module
 */

import type { Clock, Timer } from "./clock.ts";

/** Time between two checks of a transfer's progress, in ms. */
export const TRANSFER_CHECK_INTERVAL = 1_000;
/**
 * The lowest upload speed that the timeout allows for, in bytes per ms. The speed is assumed, because a socket does not
 * report how much it has sent.
 */
const MIN_BYTES_PER_MS = 100;

/** What the caller of a request can specify about the transfer. */
export interface TransferOptions {
  /** Size of the request in bytes. A large request gets extra time to reach the server. @default {0} */
  readonly sends?: number | undefined;
  /** Called once a second while the request or its response is being transferred. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}

/** Options of {@link afterSilence}. */
export interface SilenceOptions extends TransferOptions {
  /** How long the server may be silent, in ms. */
  readonly timeout: number;
  /** Returns whether a part of the response has arrived since the last call. The first result is ignored. */
  readonly hasReceived: () => boolean;
}

/** Returns how long a request of this size may take to reach the server, in ms. */
export function timeToSend(bytes: number): number {
  return Math.floor(bytes / MIN_BYTES_PER_MS);
}

/**
 * Calls `onSilence` when the server has been silent for too long. A request that ends within a second costs only one
 * timer.
 */
export function afterSilence(
  clock: Pick<Clock, "after">,
  options: SilenceOptions,
  onSilence: () => void,
): Timer {
  const { timeout, sends = 0 } = options;
  let waitedMs = 0;
  let deadline = timeout;
  let timer: Timer;
  const scheduleCheck = (): void => {
    const pauseMs = Math.min(TRANSFER_CHECK_INTERVAL, deadline - waitedMs);
    waitedMs += pauseMs;
    timer = clock.after(pauseMs, checkProgress);
  };
  const checkProgress = (): void => {
    const isReceiving = options.hasReceived() && waitedMs > TRANSFER_CHECK_INTERVAL;
    if (isReceiving || waitedMs <= timeToSend(sends)) {
      deadline = waitedMs + timeout;
      options.progressed?.();
    }
    if (waitedMs < deadline) scheduleCheck();
    else onSilence();
  };
  scheduleCheck();
  return { cancel: () => timer.cancel() };
}
