/**
 * HTTP requests on a virtual network.
 *
 * @module
 */

import { untilAborted } from "../runtime/base/util/async.ts";
import type { Channel } from "./network_faults.ts";
import type { Route } from "./virtual_ports.ts";

type BodyStream = ReadableStream<Uint8Array<ArrayBuffer>>;

/** The virtual server that receives a request. */
export interface VirtualServer {
  /** Aborted when the server is closed. */
  readonly gone: AbortSignal;
  /** Marks a request as in progress, so that a stopping server waits until the returned function is called. */
  hold(): () => void;
  /** Handles the request. */
  respond(request: Request): Promise<Response>;
}

/** Passes a request to a server without delay. */
export function fetchDirectly(request: Request, server: VirtualServer): Promise<Response> {
  const signal = AbortSignal.any([request.signal, server.gone]);
  const pendingResponse = server.respond(new Request(request, { signal }));
  return untilAborted(
    pendingResponse.then((response) =>
      withBody(response, response.body && abortableBody(response.body, signal))
    ),
    signal,
  );
}

/**
 * Sends a request between simulated processes. Each request has its own connection, and each chunk of a body is one
 * packet.
 */
export function fetchOver(route: Route, request: Request, server: VirtualServer): Promise<Response> {
  const { out, back } = route;
  const [clientAbort, serverAbort] = [new AbortController(), new AbortController()];
  const connectionResetError = () =>
    new TypeError(`The connection to ${request.url} was closed by the other side`);
  const clientGone = () => out.reset(() => serverAbort.abort(connectionResetError()));
  const serverGone = () => back.reset(() => clientAbort.abort(connectionResetError()));
  const onServerClosed = () => {
    serverAbort.abort(server.gone.reason);
    serverGone();
  };
  const cleanups = [server.hold(), route.client.onCrash(clientGone), route.server.onCrash(serverGone)];
  server.gone.addEventListener("abort", onServerClosed, { once: true });
  const onFinished = () => {
    for (const cleanup of cleanups) cleanup();
    server.gone.removeEventListener("abort", onServerClosed);
  };
  request.signal.addEventListener("abort", () => {
    clientAbort.abort(request.signal.reason);
    clientGone();
  }, { once: true });

  const { url, method, headers } = request;
  const response = Promise.withResolvers<Response>();
  out.post(async () => {
    if (server.gone.aborted) return;
    const { signal } = serverAbort;
    const requestInit = {
      method,
      headers,
      signal,
      body: requestBody && abortableBody(requestBody, signal),
      duplex: "half",
    };
    const serverResponse = await server.respond(new Request(url, requestInit));
    back.post(
      () =>
        response.resolve(
          withBody(serverResponse, responseBody && abortableBody(responseBody, clientAbort.signal)),
        ),
      `${serverResponse.status}`,
    );
    const responseBody = serverResponse.body &&
      transferBody(abortableBody(serverResponse.body, signal), {
        out: back,
        back: out,
        finished: onFinished,
      });
    if (responseBody === null) onFinished();
  }, `${method} ${url}`);
  const requestBody = request.body && transferBody(request.body, { out, back });
  return untilAborted(response.promise, clientAbort.signal);
}

/** The number of chunks that may be in transit or unread, like TCP's window. */
const WINDOW_CHUNKS = 16;

/** Sends a body through a channel, and returns it as the receiver sees it. */
function transferBody(
  body: BodyStream,
  { out, back, finished: onFinished }: {
    readonly out: Channel;
    readonly back: Channel;
    readonly finished?: () => void;
  },
): BodyStream {
  const reader = body.getReader();
  let isOpen = true;
  let resumeSending: (() => void) | undefined;
  const pumpChunks = async (controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>) => {
    try {
      for (let sentChunks = 1;; sentChunks++) {
        let { done, value } = await reader.read();
        // Send no empty chunk. Only some runtimes yield one for an empty body, and it would change the run of a seed.
        while (value?.length === 0) ({ done, value } = await reader.read());
        if (done) return out.post(() => isOpen && controller.close());
        const chunk = value!.slice();
        const windowRead = sentChunks % WINDOW_CHUNKS === 0 ? Promise.withResolvers<void>() : undefined;
        out.post(() => {
          resumeSending = windowRead?.resolve;
          if (isOpen) controller.enqueue(chunk);
        }, chunk);
        await windowRead?.promise;
      }
    } catch (error) {
      out.post(() => controller.error(error));
    } finally {
      onFinished?.();
    }
  };
  return new ReadableStream({
    start: (controller) => void pumpChunks(controller),
    pull() {
      if (resumeSending !== undefined) back.post(resumeSending);
      resumeSending = undefined;
    },
    cancel(reason) {
      isOpen = false;
      back.post(() => void reader.cancel(reason).catch(() => {}));
    },
  });
}

function withBody({ status, statusText, headers }: Response, body: BodyStream | null): Response {
  return new Response(body, { status, statusText, headers });
}

/** Wraps a body so that it fails when the signal is aborted. The original body is then canceled. */
function abortableBody(body: BodyStream, signal: AbortSignal): BodyStream {
  const reader = body.getReader();
  return new ReadableStream({
    start(controller) {
      const onAbort = () => {
        controller.error(signal.reason);
        reader.cancel(signal.reason).catch(() => {});
      };
      if (signal.aborted) onAbort();
      else signal.addEventListener("abort", onAbort, { once: true });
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
