/**
 * Detects a connection that has gone silent without closing, for example after a change of network.
 *
 * @module
 */

/** The path at which a gateway reports how long a call of a method may take. */
export const TIMEOUT_PATH = "/.well-known/muon/timeout";
/** Longest wait without a sign of life, in ms. The heartbeats of a stream are at most 30 s apart. */
export const SILENCE_TIMEOUT = 60_000;

/** Time between two checks, in ms. */
const CHECK_INTERVAL = 15_000;
/** How long a call may take if the gateway responds, but does not know the method's timeout, in ms. */
const UNKNOWN_TIMEOUT = 3_600_000;

/**
 * Waits for a promise, and rejects after {@link SILENCE_TIMEOUT} without a sign of life. It counts checks instead of
 * reading a clock, so time during which the page was frozen does not count.
 *
 * @param createError Creates the error for the rejection.
 * @param isAlive Is called at each check, with the ms waited so far. If it resolves with `true`, the silence is
 *   measured anew.
 */
export function withSilenceTimeout<T>(
  pending: T | Promise<T>,
  createError: () => Error,
  isAlive?: (waitedTime: number) => Promise<boolean>,
): Promise<T> {
  let timer: ReturnType<typeof setInterval>;
  return new Promise<T>((resolve, reject) => {
    let waitedTime = 0;
    let lastAlive = 0;
    timer = setInterval(async () => {
      waitedTime += CHECK_INTERVAL;
      if (waitedTime - lastAlive >= SILENCE_TIMEOUT) reject(createError());
      else if (await isAlive?.(waitedTime).catch(() => false)) lastAlive = waitedTime;
    }, CHECK_INTERVAL);
    Promise.resolve(pending).then(resolve, reject);
  }).finally(() => clearInterval(timer));
}

/**
 * Reads the timeout in a response from {@link TIMEOUT_PATH}. A middleware may refuse that path. The refusal still shows
 * that the server is running, so it gives a long default timeout.
 */
export async function readMethodTimeout(response: Response): Promise<number> {
  const { timeout = UNKNOWN_TIMEOUT } = await response.json().catch(() => ({}));
  return timeout ?? Infinity;
}
