/**
 * HTTP requests on a virtual network.
 *
 * @module
 */

import { untilAborted } from "../runtime/util/async.ts";
import type { Channel } from "./network_faults.ts";
import type { Route } from "./virtual_ports.ts";

type Body = ReadableStream<Uint8Array<ArrayBuffer>>;

/** The server of a request. */
export interface VirtualServer {
  /** Aborted when the server is closed. */
  readonly gone: AbortSignal;
  /** Keeps a server that stops waiting, until the returned function is called. */
  hold(): () => void;
  /** Handles the request. */
  respond(request: Request): Promise<Response>;
}

/** Passes a request to a server without delay. */
export function fetchDirectly(request: Request, server: VirtualServer): Promise<Response> {
  const signal = AbortSignal.any([request.signal, server.gone]);
  const responding = server.respond(new Request(request, { signal }));
  return untilAborted(
    responding.then((response) => withBody(response, response.body && whileWanted(response.body, signal))),
    signal,
  );
}

/** Sends a request between simulated processes. It has its own connection, and each chunk is a packet. */
export function fetchOver(route: Route, request: Request, server: VirtualServer): Promise<Response> {
  const { out, back } = route;
  const [atClient, atServer] = [new AbortController(), new AbortController()];
  const reset = () => new TypeError(`The connection to ${request.url} was closed by the other side`);
  const clientGone = () => out.reset(() => atServer.abort(reset()));
  const serverGone = () => back.reset(() => atClient.abort(reset()));
  const closed = () => {
    atServer.abort(server.gone.reason);
    serverGone();
  };
  const cleanups = [server.hold(), route.client.onCrash(clientGone), route.server.onCrash(serverGone)];
  server.gone.addEventListener("abort", closed, { once: true });
  const finished = () => {
    for (const cleanup of cleanups) cleanup();
    server.gone.removeEventListener("abort", closed);
  };
  request.signal.addEventListener("abort", () => {
    atClient.abort(request.signal.reason);
    clientGone();
  }, { once: true });

  const { url, method, headers } = request;
  const response = Promise.withResolvers<Response>();
  out.post(async () => {
    if (server.gone.aborted) return;
    const { signal } = atServer;
    const init = { method, headers, signal, body: upload && whileWanted(upload, signal), duplex: "half" };
    const sent = await server.respond(new Request(url, init));
    back.post(
      () => response.resolve(withBody(sent, download && whileWanted(download, atClient.signal))),
      `${sent.status}`,
    );
    const download = sent.body &&
      transfer(whileWanted(sent.body, signal), { out: back, back: out, finished });
    if (download === null) finished();
  }, `${method} ${url}`);
  const upload = request.body && transfer(request.body, { out, back });
  return untilAborted(response.promise, atClient.signal);
}

/** Chunks that may be on their way or unread, like TCP's window. */
const WINDOW = 16;

/** Sends a body through a channel, and returns it as the receiver sees it. */
function transfer(
  body: Body,
  { out, back, finished }: { readonly out: Channel; readonly back: Channel; readonly finished?: () => void },
): Body {
  const reader = body.getReader();
  let open = true;
  let resume: (() => void) | undefined;
  const pump = async (controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>) => {
    try {
      for (let sent = 1;; sent++) {
        const { done, value } = await reader.read();
        if (done) return out.post(() => open && controller.close());
        const chunk = value.slice();
        const read = sent % WINDOW === 0 ? Promise.withResolvers<void>() : undefined;
        out.post(() => {
          resume = read?.resolve;
          if (open) controller.enqueue(chunk);
        }, chunk);
        await read?.promise;
      }
    } catch (error) {
      out.post(() => controller.error(error));
    } finally {
      finished?.();
    }
  };
  return new ReadableStream({
    start: (controller) => void pump(controller),
    pull() {
      if (resume !== undefined) back.post(resume);
      resume = undefined;
    },
    cancel(reason) {
      open = false;
      back.post(() => void reader.cancel(reason).catch(() => {}));
    },
  });
}

function withBody({ status, statusText, headers }: Response, body: Body | null): Response {
  return new Response(body, { status, statusText, headers });
}

/** Returns a body that fails when the signal is aborted. The original is cancelled then. */
function whileWanted(body: Body, signal: AbortSignal): Body {
  const reader = body.getReader();
  return new ReadableStream({
    start(controller) {
      const leave = () => {
        controller.error(signal.reason);
        reader.cancel(signal.reason).catch(() => {});
      };
      if (signal.aborted) leave();
      else signal.addEventListener("abort", leave, { once: true });
    },
    async pull(controller) {
      const { done, value } = await reader.read();
      if (signal.aborted) return;
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
}
