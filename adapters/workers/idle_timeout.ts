/**
 * Controls Bun's idle timeout. By default, Bun closes a connection that is idle for 10 seconds, even while its request
 * is being handled.
 *
 * @module
 */

/** How long a connection may be idle after a response, in s. This is Bun's maximum. */
export const KEEP_ALIVE = 255;
/** The content types of streams. */
const STREAM_CONTENT_TYPE = /^text\/event-stream|^application\/(?:connect\+|grpc|x-ndjson|jsonl)/;

interface BunServer {
  timeout(request: Request, seconds: number): void;
}

/**
 * Turns off Bun's idle timeout for a request. `server` is the second argument of the `fetch` handler, which on Bun is
 * its server.
 */
export function liftIdleTimeout(request: Request, server: unknown): void {
  if (isBunServer(server)) server.timeout(request, 0);
}

/**
 * Turns the idle timeout on again, because Bun would otherwise never close the connection. Streaming responses are
 * exempt, because a stream may be idle for any length of time.
 */
export function restoreIdleTimeout(request: Request, server: unknown, response: Response): void {
  if (isBunServer(server) && !STREAM_CONTENT_TYPE.test(response.headers.get("content-type") ?? "")) {
    server.timeout(request, KEEP_ALIVE);
  }
}

function isBunServer(server: unknown): server is BunServer {
  const { timeout, requestIP } = Object(server);
  return typeof timeout === "function" && typeof requestIP === "function";
}
