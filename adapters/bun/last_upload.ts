/**
 * Lets an error response reach a client that is still uploading. After a request with `Connection: close`, which nginx
 * sends, `Bun.serve` closes the socket as soon as it has sent the response. Unread bytes then reset the connection, and
 * the response is lost. Bun cannot half-close a socket, so muon delays the error response until the rest of the body
 * has arrived.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
import { LINGER } from "../web/bounds.ts";

/**
 * If a client sends nothing for this long, muon assumes that it is waiting for the response, and stops reading the
 * body. In ms.
 */
const UPLOAD_IDLE_TIMEOUT = 500;

/** Whether a request has a body and is the last request of its connection (`Connection: close`). */
export function isLastUpload(request: Request): boolean {
  return request.headers.get("connection")?.toLowerCase() === "close" && request.body !== null;
}

/**
 * Serves a request for which {@link isLastUpload} is true. `respond` gets a copy of the request, and may cancel the
 * copy's body.
 */
export async function serveLastUpload(
  request: Request,
  respond: (copy: Request) => Promise<Response> | Response,
  clock: Clock,
): Promise<Response> {
  const reader = request.body!.getReader();
  let isRefused = false;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      if (isRefused) throw new TypeError("The request's body was not read before it was refused");
      const { done, value } = await reader.read();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
  const response = await respond(new Request(request, { body }));
  // Discard the body only if the request was refused: a successful response may still read the body.
  isRefused = response.status >= 300;
  if (isRefused) await discardRest(reader, clock);
  return response;
}

async function discardRest(reader: ReadableStreamDefaultReader<Uint8Array>, clock: Clock): Promise<void> {
  const deadline = clock.now() + LINGER;
  let hasEnded = false;
  while (!hasEnded && clock.now() < deadline) {
    const idleTimer = clock.after(UPLOAD_IDLE_TIMEOUT, () => void reader.cancel().catch(() => {}));
    hasEnded = await reader.read().then(({ done }) => done, () => true);
    idleTimer.cancel();
  }
}
