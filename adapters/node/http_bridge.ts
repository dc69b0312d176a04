/**
 * Reads the requests of `node:http` and sends their answers, streaming in both directions.
 *
 * @module
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import process from "node:process";
import type { RequestHead } from "../../runtime/system/host.ts";
import { pathOfTarget } from "../../runtime/system/request_path.ts";
import type { WebAnswer } from "../../runtime/system/web_messages.ts";
import { utf8 } from "../../runtime/util/bytes.ts";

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
  return new ReadableStream({
    start(controller) {
      message.on("data", (chunk: Uint8Array) => {
        if (!open) return;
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
      });
      const fail = (cause?: unknown) => {
        if (!open) return;
        open = false;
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
      open = false;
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
export function sendAnswer(
  { status, statusText, headers: single, cookies, body }: WebAnswer,
  to: ServerResponse,
): Promise<void> | undefined {
  const headers: Readonly<Record<string, string | string[]>> = cookies?.length
    ? { ...single, "set-cookie": [single["set-cookie"] ?? [], cookies].flat() }
    : single;
  beforeHead(to, status);
  if (statusText) to.statusMessage = statusText;
  if (body === null || body instanceof ReadableStream) {
    // Unlike `writeHead`, this lets `node:http` add the length of a body that ends at once.
    to.statusCode = status;
    for (const name in headers) to.setHeader(name, headers[name]!);
    if (body instanceof ReadableStream) return sendBody(body, to).then(() => discardRest(to.req));
    if (to.req.method === "HEAD" || status === 204 || status === 304) to.end();
    else endWith(undefined, to);
  } else {
    const bytes = bytesOf(body);
    to.writeHead(status, { ...headers, "content-length": bytes.length });
    // Node sends the headers and a text body in one plain write. With a body of bytes, it needs a slower `writev`.
    inOneWrite(to, () => bytes.length <= SHORT ? to.end(latin1(bytes), "latin1") : to.end(bytes));
  }
  discardRest(to.req);
  return undefined;
}

/** The stream of a route may also yield texts. On Bun, `writeHeadsAsBytes` would send those as Latin-1. */
function bytesOf(content: Uint8Array | string): Uint8Array {
  return typeof content === "string" ? utf8(content) : content;
}

/** Sends a whole body. Hono copies the headers of a response into the one that replaces it, so a given length may be wrong. */
function endWith(body: Uint8Array | undefined, to: ServerResponse): void {
  if (to.hasHeader("content-length")) to.setHeader("content-length", Buffer.byteLength(body ?? ""));
  inOneWrite(to, () => to.end(body));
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

async function sendBody(body: ReadableStream<Uint8Array>, to: ServerResponse): Promise<void> {
  if (to.req.method === "HEAD") return await body.cancel().then((): void => void to.end());
  const reader = body.getReader();
  const gone = (): void => void reader.cancel(new TypeError("The client has disconnected")).catch(() => {});
  to.once("close", gone);
  // If the connection closed earlier, there is no further event.
  if (to.destroyed) gone();
  try {
    let { first, next } = await readAtOnce(reader);
    if (next === undefined) return endWith(first === undefined ? undefined : bytesOf(first), to);
    if (first === undefined) to.flushHeaders();
    else await write(first, to);
    for (;;) {
      const { done, value } = await next;
      if (done) break;
      // `destroyed` is set before the "close" event. Cancel the body now.
      if (to.destroyed) return gone();
      await write(value, to);
      next = reader.read();
    }
    to.end();
  } finally {
    to.off("close", gone);
  }
}

function write(chunk: Uint8Array, to: ServerResponse): Promise<void> | undefined {
  if (to.destroyed || to.write(bytesOf(chunk))) return undefined;
  return new Promise((resolve) => {
    const done = () => {
      to.off("drain", done);
      to.off("close", done);
      resolve();
    };
    to.on("drain", done);
    to.on("close", done);
  });
}

/** What a body has yielded at once. */
export interface BodyStart {
  /** Its first chunk, if that was there. */
  readonly first: Uint8Array | undefined;
  /** The read after that chunk; `undefined` if the body has ended. */
  readonly next: Promise<ReadableStreamReadResult<Uint8Array>> | undefined;
}

/**
 * Reads what a body has now. A `Response` does not tell whether its body is whole, as JSON is. Such a body is sent in one
 * write and with its length.
 *
 * @throws {TypeError} If the first chunk is neither bytes nor a text. The client can still get an error then.
 */
export async function readAtOnce(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<BodyStart> {
  const read = reader.read();
  const first = await soon(read);
  if (first === undefined || first.done) return { first: undefined, next: first ? undefined : read };
  if (typeof first.value !== "string" && !(first.value instanceof Uint8Array)) {
    throw new TypeError("A response's body must yield Uint8Arrays");
  }
  const next = reader.read();
  return { first: first.value, next: (await soon(next))?.done ? undefined : next };
}

/** Returns the result of a promise if it settles within a few microtasks. */
async function soon<T>(promise: Promise<T>): Promise<T | undefined> {
  let value: T | undefined;
  let over = false;
  promise.then((given) => {
    value = given;
    over = true;
  }, () => over = true);
  for (let i = 0; i < 8 && !over; i++) await undefined;
  return value;
}

function discardRest(message: IncomingMessage): void {
  // An unread body may have paused the connection.
  if (message.isPaused()) message.resume();
  if (message.complete) return;
  answered.add(message);
  message.resume();
}
