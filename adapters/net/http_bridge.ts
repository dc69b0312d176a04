/**
 * Reads the requests of `node:http` and sends their answers, streaming in both directions.
 *
 * @module
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import process from "node:process";
import { setImmediate } from "node:timers";
import type { RequestHead } from "../../runtime/base/http/host.ts";
import { pathOfTarget } from "../../runtime/base/http/request_path.ts";
import { BodyReader, type SettledAnswer } from "../../runtime/base/http/settled_answer.ts";
import { EMPTY } from "../../runtime/base/util/bytes.ts";
import { machineClock } from "../machine/clock.ts";
import { checkHead } from "./http_fast_path/response_head.ts";

/** Maximum number of bytes of a body that are buffered for a slow reader. */
const WINDOW = 65_536;
/** Maximum number of bytes of a request's body that are kept for its reader after the response. */
const KEPT_AFTER_RESPONSE = 8_388_608;

/**
 * Requests whose response was sent before their body had arrived. They are not paused again, as their reader may never
 * come back. One that does still gets the whole body, up to {@link KEPT_AFTER_RESPONSE}.
 */
const answered = new WeakSet<IncomingMessage>();

/** Responses whose client waits for `100 Continue`. */
const waiting = new WeakSet<ServerResponse>();

/** Maximum size of a response body that is sent as text, one byte per character, in bytes. */
const SHORT = 4_096;

/** The headers whose joined values would make a request fail. */
const SINGLE_VALUED = ["authorization", "content-type", "host"] as const;

/** Some clients and proxies repeat a header with the same value. That is not ambiguous, so the value counts once. */
export function dropEqualRepeats(message: IncomingMessage): void {
  for (const name of SINGLE_VALUED) {
    if (!message.headers[name]?.includes(", ")) continue;
    const [first, ...others] = message.headersDistinct[name]!;
    if (others.every((value) => value === first)) message.headers[name] = first;
  }
}

/** Returns the head of a `node:http` request. */
export function headOf(message: IncomingMessage): RequestHead {
  return {
    method: message.method ?? "GET",
    path: pathOfTarget(message.url ?? "/"),
    header(name) {
      const value = message.headers[name];
      return value === undefined ? null : Array.isArray(value) ? value.join(", ") : value;
    },
    forEach(told) {
      for (const name in message.headers) told(this.header(name)!, name);
    },
  };
}

/**
 * Returns the body of a request or response as a stream.
 *
 * @param message The request or response.
 * @param options `cancel`: called when the reader cancels. `error`: returns the reader's error if the body is cut off.
 * `cause` is missing if the system reported nothing.
 */
export function bodyOf(
  message: IncomingMessage,
  { cancel, error }: { readonly cancel: () => void; readonly error: (cause?: unknown) => unknown },
): ReadableStream<Uint8Array<ArrayBuffer>> {
  let open = true;
  let onData: (chunk: Uint8Array) => void;
  const stopReading = (): void => {
    open = false;
    message.off("data", onData);
  };
  return new ReadableStream({
    start(controller) {
      onData = (chunk) => {
        controller.enqueue(new Uint8Array(chunk.buffer as ArrayBuffer, chunk.byteOffset, chunk.length));
        if (answered.has(message) && (controller.desiredSize ?? 0) < -KEPT_AFTER_RESPONSE) {
          fail(new TypeError("The request's body was not read before its response was sent"));
        }
        if (!open || (controller.desiredSize ?? 0) > 0 || answered.has(message)) return;
        message.pause();
        if (process.versions.bun === undefined || message.complete) return;
        // Bun's server would read on, and keep the whole upload in memory.
        const socket = message.socket.pause();
        message.once("resume", () => socket.resume());
      };
      message.on("data", onData);
      const fail = (cause?: unknown) => {
        if (!open) return;
        stopReading();
        controller.error(error(cause));
      };
      message.on("end", () => {
        if (!open) return;
        open = false;
        controller.close();
      });
      message.on("error", fail);
      message.on("close", () => {
        if (!message.complete) fail();
      });
      // Reading starts when the body is needed, so a refused request costs no upload.
      message.pause();
    },
    pull() {
      message.resume();
    },
    cancel() {
      stopReading();
      cancel();
    },
  }, { highWaterMark: WINDOW, size: (chunk) => chunk?.byteLength ?? 0 });
}

/** Sends `100 Continue`, unless the request is refused at once. Then the client need not send its body. */
export function continueUnlessRefused(to: ServerResponse): void {
  waiting.add(to);
  setImmediate(() => sendContinue(to, 100));
}

function beforeHead(to: ServerResponse, status: number): void {
  sendContinue(to, status);
  // A client whose body was too slow must not keep its connection.
  if (status === 408 && !to.req.complete) to.shouldKeepAlive = false;
}

/** A response that is no refusal may yet read the body. */
function sendContinue(to: ServerResponse, status: number): void {
  if (!waiting.delete(to) || to.destroyed) return;
  if (status < 400) return to.writeContinue();
  // The body may or may not follow, so no further request can.
  to.shouldKeepAlive = false;
}

/**
 * Sends an answer.
 *
 * @param to Where to send it. The rest of its request is read, so that the connection can serve the next one.
 */
export function sendAnswer(answer: SettledAnswer, to: ServerResponse): Promise<void> | undefined {
  const { status, statusText, headers, body } = answer;
  // First, because the error that replaces this response must have none of its headers.
  checkHead(answer);
  beforeHead(to, status);
  if (statusText) to.statusMessage = statusText;
  for (const [name, value] of headers) to.appendHeader(name, value);
  to.writeHead(status);
  if (body instanceof BodyReader) return sendBody(body, to).then(() => discardRest(to.req));
  // Node sends the headers and a text body in one plain write. With a body of bytes, it needs a slower `writev`.
  inOneWrite(to, () => body.length <= SHORT ? to.end(latin1(body), "latin1") : to.end(body));
  discardRest(to.req);
  return undefined;
}

/** Bun's `node:http` would send the headers and the body of a response in two packets. */
function inOneWrite({ socket }: ServerResponse, end: () => void): void {
  if (process.versions.bun === undefined || socket === null) return void end();
  socket.cork();
  try {
    end();
  } finally {
    socket.uncork();
  }
}

/** Returns bytes as a text with one character for each byte. */
export function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

async function sendBody(body: BodyReader, to: ServerResponse): Promise<void> {
  const gone = (): void => body.cancel();
  to.once("close", gone);
  // If the connection closed earlier, there is no further event.
  if (to.destroyed) gone();
  try {
    // This sends the head. `flushHeaders` would write it as UTF-8.
    to.write(EMPTY);
    for (
      let chunk = await body.read(machineClock);
      chunk !== undefined;
      chunk = await body.read(machineClock)
    ) {
      // `destroyed` is set before the "close" event. Cancel the body now.
      if (to.destroyed) return gone();
      if (!to.write(chunk)) await room(to);
    }
    to.end();
  } finally {
    to.off("close", gone);
  }
}

function room(to: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      to.off("drain", done);
      to.off("close", done);
      // In the next turn: a stream whose chunks are always ready would otherwise keep the thread.
      setImmediate(resolve);
    };
    to.on("drain", done);
    to.on("close", done);
  });
}

function discardRest(message: IncomingMessage): void {
  // An unread body may have paused the connection.
  if (message.isPaused()) message.resume();
  if (message.complete) return;
  answered.add(message);
  discardBody(message);
}

/** Lets the rest of a request's body arrive. The chunks that no reader takes are dropped. */
export function discardBody(message: IncomingMessage): void {
  if (process.versions.deno !== undefined) message.off("data", freeUnreadChunk).on("data", freeUnreadChunk);
  message.resume();
}

/** Frees a chunk at once, because Deno's garbage collector would let hundreds of megabytes of them pile up. */
function freeUnreadChunk(this: IncomingMessage, { buffer, length }: Uint8Array<ArrayBuffer>): void {
  if (this.listenerCount("data") === 1 && length === buffer.byteLength) buffer.transfer(0);
}
