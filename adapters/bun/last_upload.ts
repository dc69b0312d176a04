/**
 * Lets a refusal reach a client that is still sending. After a request with `Connection: close`, as nginx sends it,
 * `Bun.serve` closes the socket together with the response. Unread bytes then reset the connection, and the response is
 * lost. Bun cannot close only one side, so the refusal waits for the rest of the body.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { LINGER } from "../web/bounds.ts";

/** A client that sends nothing for this long waits for the response, in ms. */
const SILENCE = 500;

/** Whether a request has a body, and is the last one of its connection. */
export function isLastUpload(request: Request): boolean {
  return request.headers.get("connection")?.toLowerCase() === "close" && request.body !== null;
}

/** Serves such a request. `respond` gets a copy, whose body it may cancel. */
export async function serveLastUpload(
  request: Request,
  respond: (copy: Request) => Promise<Response> | Response,
  clock: Clock,
): Promise<Response> {
  const reader = request.body!.getReader();
  let refused = false;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      if (refused) throw new TypeError("The request's body was not read before it was refused");
      const { done, value } = await reader.read();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
  const response = await respond(new Request(request, { body }));
  // A response of success may yet read the body.
  refused = response.status >= 300;
  if (refused) await discardRest(reader, clock);
  return response;
}

async function discardRest(reader: ReadableStreamDefaultReader<Uint8Array>, clock: Clock): Promise<void> {
  const deadline = clock.now() + LINGER;
  let ended = false;
  while (!ended && clock.now() < deadline) {
    const silence = clock.after(SILENCE, () => void reader.cancel().catch(() => {}));
    ended = await reader.read().then(({ done }) => done, () => true);
    silence.cancel();
  }
}
