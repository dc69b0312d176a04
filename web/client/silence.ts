/**
 * Notices a connection that has gone silent without closing, as after a change of network.
 *
 * @module
 */

/** Where a gateway says how long a call of a method may take. */
export const TIMEOUT_PATH = "/.well-known/muon/timeout";
/** Longest wait without a sign of life, in ms. The heartbeats of a stream are at most 30 s apart. */
export const LONGEST_SILENCE = 60_000;

/** Time between two checks, in ms. */
const CHECK = 15_000;
/** How long a call may take if the gateway responds, but does not know the method's timeout, in ms. */
const UNKNOWN_TIMEOUT = 3_600_000;

/**
 * Waits for a promise, and rejects after {@link LONGEST_SILENCE}. It counts checks instead of reading a clock, so the time
 * in which a page was frozen does not count.
 *
 * @param silent Creates the error.
 * @param isAlive Asked at each check, with the ms waited so far. If it resolves with `true`, the silence begins again.
 */
export function unlessSilent<T>(
  pending: T | Promise<T>,
  silent: () => Error,
  isAlive?: (waited: number) => Promise<boolean>,
): Promise<T> {
  let timer: ReturnType<typeof setInterval>;
  return new Promise<T>((resolve, reject) => {
    let waited = 0;
    let lastAlive = 0;
    timer = setInterval(async () => {
      waited += CHECK;
      if (waited - lastAlive >= LONGEST_SILENCE) reject(silent());
      else if (await isAlive?.(waited).catch(() => false)) lastAlive = waited;
    }, CHECK);
    Promise.resolve(pending).then(resolve, reject);
  }).finally(() => clearInterval(timer));
}

/** Reads the response from {@link TIMEOUT_PATH}. Older gateways refuse that path, which still shows that they run. */
export async function timeoutIn(response: Response): Promise<number> {
  const { timeout = UNKNOWN_TIMEOUT } = await response.json().catch(() => ({}));
  return timeout ?? Infinity;
}
