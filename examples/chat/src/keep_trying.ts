/** Repeats an attempt until it succeeds. Returns the function that stops it, as `useEffect` expects. */
export function keepTrying(
  attempt: (signal: AbortSignal) => Promise<void>,
  onError?: (error: unknown) => void,
) {
  const controller = new AbortController();
  const run = () =>
    attempt(controller.signal).catch((error) => {
      if (controller.signal.aborted) return;
      onError?.(error);
      // The pause is random, so that the pages do not all return at once after a deployment.
      setTimeout(run, 500 + 1500 * Math.random());
    });
  run();
  return () => controller.abort();
}
