/**
 * Serves an HTTP/2 stream with a protocol that knows only requests and responses: Connect, routes, health checks.
 *
 * @module
 */

import { Departure } from "../abort_event.ts";
import type { Clock } from "../../system/clock.ts";
import type { BareHeaders, HeaderField, HttpStream, HttpStreamEvents, Peer, RequestHead } from "../host.ts";
import { type FetchProtocol, type Refusal, toAnswer } from "../protocol_router.ts";
import { pathOfTarget } from "../request_path.ts";
import { BodyReader, settle, type SettledAnswer } from "../settled_answer.ts";
import { type HostRequest, respondWithProtocol, sentUrlOf } from "../web_messages.ts";
import { EMPTY } from "../../util/bytes.ts";
import { ErrorCode } from "./errors.ts";
import { CONNECTION_HEADERS, headerOf, isValidField, joinValues } from "./fields.ts";
import type { Http2Stream } from "./stream.ts";

/** The head of a request, as it would be in HTTP/1.1: `:authority` is the header `host`. */
export class Http2Head implements RequestHead, BareHeaders {
  readonly method: string = "";
  readonly path: string = "";
  readonly #fields: readonly HeaderField[];

  constructor(fields: readonly HeaderField[]) {
    this.#fields = fields;
    for (const { name, value } of fields) {
      if (name === ":method") this.method = value;
      else if (name === ":path") this.path = pathOfTarget(value);
      else if (name[0] !== ":") break;
    }
  }

  header(name: string): string | null {
    return (name === "host" ? headerOf(this.#fields, ":authority") : null) ?? headerOf(this.#fields, name);
  }

  get(name: string): string | null {
    return this.header(name);
  }

  forEach(callback: (value: string, name: string) => void): void {
    const headers = new Map<string, string>();
    for (const field of this.#fields) {
      const previousValue = headers.get(field.name);
      if (field.name[0] !== ":") {
        headers.set(field.name, previousValue === undefined ? field.value : joinValues(previousValue, field));
      }
    }
    const host = this.header("host");
    if (host !== null) headers.set("host", host);
    for (const [name, value] of headers) callback(value, name);
  }
}

/** One request on an HTTP/2 stream, and its response. */
export class Http2Exchange extends Http2Head implements HostRequest, HttpStreamEvents {
  readonly signal: Departure = new Departure();
  readonly secure: boolean;
  readonly #stream: HttpStream;
  readonly #clock: Clock;
  #body: ReadableStream<Uint8Array<ArrayBuffer>> | null | undefined;
  #wholeBody: Uint8Array | undefined;
  #isResponding = false;
  #wakeReader: (() => void) | undefined;
  #wakeWriter: (() => void) | undefined;

  constructor(stream: Http2Stream, { secure, clock }: { readonly secure: boolean; readonly clock: Clock }) {
    super(stream.headers);
    this.#stream = stream;
    this.secure = secure;
    this.#clock = clock;
    stream.events = this;
    stream.discardsRest = true;
    if (stream.ended && stream.available === 0) this.#body = null;
  }

  get headers(): BareHeaders {
    return this;
  }

  get url(): string {
    return sentUrlOf(this);
  }

  get whole(): Uint8Array | undefined {
    const stream = this.#stream;
    return this.#wholeBody ??= stream.ended && !this.#body ? stream.read(stream.available) : undefined;
  }

  async bytes(): Promise<Uint8Array> {
    const stream = this.#stream;
    const length = this.header("content-length");
    if (length === null || this.#body) return this.whole ?? await new Response(this.body).bytes();
    // Ask for one byte more than the body, because some clients end a stream only while its flow-control window is
    // open.
    stream.want(Number(length) + 1);
    while (!stream.ended) await this.#waitForData();
    return this.whole!;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> | null {
    if (this.#body !== undefined) return this.#body;
    const stream = this.#stream;
    let isCanceled = false;
    return this.#body = new ReadableStream({
      pull: async (controller) => {
        while (stream.available === 0 && !stream.ended) await this.#waitForData();
        if (isCanceled) return;
        const bytes = this.#wholeBody ?? stream.read(stream.available);
        if (bytes.length > 0) controller.enqueue(bytes as Uint8Array<ArrayBuffer>);
        if (stream.ended && !isCanceled) controller.close();
      },
      cancel: () => void (isCanceled = true),
    }, { highWaterMark: 0 });
  }

  #waitForData(): Promise<void> {
    if (this.#stream.closed) {
      throw new TypeError("The stream was closed before the request's body was complete");
    }
    return new Promise((resolve) => this.#wakeReader = resolve);
  }

  readable(): void {
    this.#wakeReader?.();
  }

  writable(): void {
    this.#wakeWriter?.();
    // Wake the reader of the request body too, because the end of the response closes the stream.
    if (this.#stream.closed) this.readable();
  }

  aborted(): void {
    this.signal.abort();
    this.writable();
  }

  /** Passes the request to a protocol, and sends its response. Rejects if the protocol or its response fails. */
  async serve(protocol: FetchProtocol, peer: Peer): Promise<void> {
    if (this.header("expect")?.toLowerCase() === "100-continue") {
      this.#stream.writeHeaders([{ name: ":status", value: "100" }], false);
    }
    await this.#respond(await respondWithProtocol(protocol, this, peer));
    this.readable();
  }

  /**
   * Responds with an error that the host itself has raised. If the response has already begun, resets the stream
   * instead.
   */
  refuse(refusal: Refusal): void {
    if (this.#isResponding) this.#stream.reset(ErrorCode.INTERNAL_ERROR);
    else void this.#respond(settle(toAnswer(refusal), this.method));
    this.readable();
  }

  async #respond({ status, headers, body }: SettledAnswer): Promise<void> {
    const stream = this.#stream;
    const fields = responseFields(status, headers);
    if (headerOf(fields, "date") === null) {
      fields.push({ name: "date", value: new Date(this.#clock.wall()).toUTCString() });
    }
    const isStream = body instanceof BodyReader;
    const hasNoBody = stream.closed || !isStream && body.length === 0;
    this.#isResponding = true;
    stream.writeHeaders(fields, hasNoBody);
    if (isStream) await (hasNoBody ? body.cancel() : this.#pipeBody(body));
    else if (!hasNoBody) stream.write(body, true);
  }

  async #pipeBody(body: BodyReader): Promise<void> {
    const stream = this.#stream;
    this.signal.addEventListener("abort", () => body.cancel());
    for (
      let chunk = await body.read(this.#clock);
      chunk !== undefined;
      chunk = await body.read(this.#clock)
    ) {
      if (stream.write(chunk, false)) continue;
      await new Promise<void>((resolve) => this.#wakeWriter = resolve);
    }
    stream.write(EMPTY, true);
  }
}

/** @throws {TypeError} If a header is not valid in HTTP. */
function responseFields(status: number, headers: SettledAnswer["headers"]): HeaderField[] {
  const fields = [{ name: ":status", value: String(status) }];
  for (const [originalName, value] of headers) {
    const name = originalName.toLowerCase();
    if (CONNECTION_HEADERS.has(name)) continue;
    if (!isValidField(name, value)) {
      throw new TypeError(`A response has a header that HTTP cannot carry: ${JSON.stringify(name)}`);
    }
    fields.push({ name, value });
  }
  return fields;
}
