/**
 * Describes the errors of `fetch` and of sockets with the same wording on every runtime.
 *
 * @module
 */

/**
 * Returns why a request or a connection failed.
 *
 * @example
 * ```ts
 * await fetch("http://127.0.0.1:2").catch(networkReason); // "connection refused"
 * ```
 */
export function networkReason(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error.cause instanceof Error) return networkReason(error.cause);
  if (error.name === "TimeoutError" || error.name === "AbortError") return "no response in time";
  const { code = "", message } = error as NodeJS.ErrnoException;
  return /refused/i.test(`${code} ${message}`) ? "connection refused" : message;
}
