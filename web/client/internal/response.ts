/**
 * Reads the gateway's response: a value, an error, or server-sent events.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { TYPED_OUTPUT_MARK } from "../../../runtime/base/model/call.ts";
import { type Status, STATUSES, statusOf } from "../../../runtime/base/model/status.ts";
import type { RepeatHint } from "../route_protocol.ts";
import { SILENCE_TIMEOUT, withSilenceTimeout } from "../silence.ts";
import { untag } from "../tagged_json.ts";

/**
 * Maps HTTP statuses that proxies send to the status that muon uses for the same condition. 413, 414 and 431 say that a
 * request is too large.
 */
const EQUIVALENT_STATUS: Readonly<Record<number, number>> = { 413: 429, 414: 429, 431: 429, 502: 503 };

/** The optional fields of a {@link CallError}, in addition to its status and text. */
export interface CallErrorOptions {
  /** Machine-readable information, such as the fields that a schema has refused. @default {none} */
  readonly details?: readonly { readonly type: string; readonly value: unknown }[] | undefined;
  /** Whether the handler certainly did not run. @default {not known} */
  readonly notProcessed?: boolean | undefined;
  /** The original error. @default {none} */
  readonly cause?: unknown;
}

/** Error of a call from a browser. Programs should read `status`. */
export class CallError extends Error {
  /** `CallError`. */
  override readonly name = "CallError";
  /** The status of the error, which is one of gRPC's sixteen error codes. */
  declare readonly status: Status;
  /** Description of the error, without its status. */
  declare readonly detail: string;
  /** Machine-readable information, if there is any. */
  declare readonly details: CallErrorOptions["details"];
  /** For `invalid_argument`: what the schema has refused, each with the path of its field, such as `items[2].name`. */
  declare readonly issues?: readonly { readonly path: string; readonly message: string }[];
  /** For `unauthenticated` from a service: whether the handler certainly did not run. Otherwise `undefined`. */
  declare readonly notProcessed: boolean | undefined;

  /** Creates an error. If its details describe a declared error, it also gets `type` and `data`. */
  constructor(status: Status, detail: string, options: CallErrorOptions = {}) {
    super(`[${status}] ${detail}`, options);
    this.status = status;
    this.detail = detail;
    this.details = options.details;
    this.notProcessed = options.notProcessed;
    Object.assign(this, declaredOf(options));
    const value = options.details?.find?.((entry) => entry?.type === "muon.Issues")?.value;
    // Define `issues` as not enumerable, so that a copy or the JSON of an error has the issues only once. Skip it if a
    // subclass defines its own `issues`.
    if (status === "invalid_argument" && Array.isArray(value) && !("issues" in this)) {
      Object.defineProperty(this, "issues", { value, writable: true, configurable: true });
    }
  }
}

/** The fields of a site's error that only the client itself reads, to decide about a retry. */
export interface SiteErrorHints {
  /** The id of the error. */
  readonly id?: string;
  /** Whether the called method may safely run twice. */
  readonly idempotent?: boolean;
  readonly repeat?: RepeatHint;
}

/** Gives an error the hints of the site that has sent it. They are not enumerable, so that copies and JSON leave them out. */
export function withHints(error: CallError, hints: SiteErrorHints): CallError {
  return Object.defineProperty(error, "siteHints", { value: hints, configurable: true });
}

/** Returns the hints of a site's error; `undefined` for an error of a proxy, the network or the client itself. */
export function hintsOf(error: unknown): SiteErrorHints | undefined {
  return Object(error).siteHints;
}

/** Creates the error for a connection on which nothing arrives. */
export function silenceError(): CallError {
  return new CallError("unavailable", `the connection was silent for ${SILENCE_TIMEOUT} ms`);
}

/** Creates the error for a call that its caller has canceled, with or without a signal. */
export function abortError(signal: AbortSignal | undefined): CallError {
  const cause = signal?.reason;
  const isTimeout = cause?.name === "TimeoutError";
  return new CallError(isTimeout ? "deadline_exceeded" : "canceled", "the call was canceled", { cause });
}

/**
 * Returns the result of `make`. If `make` throws, throws an `invalid_argument` error which says that `subject` cannot
 * be sent.
 */
export function buildOrRefuse<T>(subject: string, make: () => T): T {
  try {
    return make();
  } catch (cause) {
    throw new CallError("invalid_argument", `cannot send ${subject}: ${(cause as Error)?.message}`, {
      cause,
    });
  }
}

/**
 * Returns a header of a response, or `null` if reading it throws. SvelteKit's server throws for a header that it would
 * not pass on to the page.
 */
export function headerOf({ headers }: Response, name: string): string | null {
  try {
    return headers.get(name);
  } catch {
    return null;
  }
}

/** Whether a response is a stream. */
export function isStream(response: Response): boolean {
  return response.ok && mediaTypeOf(response) === "text/event-stream";
}

/**
 * Yields the output of a response, or each item of its stream.
 *
 * @param needsMark Whether each output must begin with the mark, because no header shows that the response is for the
 *   typed client.
 * @param onId Gets the id of an event, just before its item is yielded.
 * @throws {CallError} The error in the response, or an error that says why the response cannot be read. Network errors
 *   pass unchanged.
 */
export async function* readResponseValues(
  response: Response,
  needsMark?: boolean,
  onId?: (id: string) => void,
): AsyncGenerator<unknown, void> {
  if (!isStream(response)) {
    const { status } = response;
    const type = mediaTypeOf(response);
    const isJson = type === "application/json";
    // Read the body even without a JSON content type, because a framework that replays a response in the browser may
    // leave out its headers.
    const text = await wholeText(response, isJson);
    if (response.ok && (needsMark || isJson && text)) return yield parseTaggedOutput(text, needsMark);
    throw parseCallError(text) ?? new CallError(
      statusOf(EQUIVALENT_STATUS[status] ?? status),
      `the response is not from a muon gateway: HTTP ${status}, ${type || "no content type"}`,
    );
  }
  if (!response.body?.getReader) {
    throw new CallError(
      "unimplemented",
      "this fetch cannot read streams: pass another one in the option fetch",
    );
  }
  let partialLine = "";
  let event = "";
  let id = "";
  for await (const chunk of textChunksOf(response.body)) {
    const lines = chunk.split("\n");
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop()!;
    // The gateway writes the data of an event in one line, after its name and its id. Only the last event has a name.
    for (const line of lines) {
      if (line.startsWith("event: ")) event = line.slice(7);
      if (line.startsWith("id: ")) id = line.slice(4);
      if (!line.startsWith("data: ")) continue;
      if (event === "end") return;
      if (event === "error") throw parseCallError(line.slice(6)) ?? unreadableResponseError();
      const item = parseTaggedOutput(line.slice(6), needsMark);
      if (id) onId?.(id);
      yield item;
    }
  }
  throw new CallError("unavailable", "the stream was cut off before its end");
}

/**
 * Reads a whole body as text. A body of an unknown type may never end, so reading stops unless it begins like an output
 * or an error.
 */
async function wholeText(response: Response, isJson: boolean): Promise<string> {
  // React Native's `fetch` has no stream for a body.
  if (!response.body?.getReader) return withSilenceTimeout(response.text(), silenceError);
  let text = "";
  for await (const chunk of textChunksOf(response.body)) {
    text += chunk;
    if (!isJson && /^[^\t{]/.test(text)) break;
  }
  return text;
}

/**
 * Yields the text of a body as it arrives. Fails if the connection is silent for too long; time that the consumer takes
 * does not count.
 */
async function* textChunksOf(body: ReadableStream<Uint8Array>): AsyncGenerator<string, void> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  while (true) {
    const { done, value } = await withSilenceTimeout(reader.read(), silenceError);
    if (done) return;
    yield decoder.decode(value, { stream: true });
  }
}

function mediaTypeOf(response: Response): string | undefined {
  return headerOf(response, "content-type")?.split(";")[0];
}

/** Reads an output that is tagged JSON. */
export function parseTaggedOutput(text: string, needsMark?: boolean): unknown {
  // Refuse a response without the mark: it is plain REST, in which dates would arrive as strings.
  if (needsMark && text[0] !== TYPED_OUTPUT_MARK) {
    throw new CallError("internal", "the response is not from typedCalls");
  }
  try {
    return untag(JSON.parse(text));
  } catch (cause) {
    throw unreadableResponseError(cause);
  }
}

/** Creates the error for a response that is malformed. */
export function unreadableResponseError(cause?: unknown): CallError {
  return new CallError("internal", "the response cannot be read", { cause });
}

/** Parses an error that the gateway has sent. Returns `undefined` if the text is not such an error. */
export function parseCallError(text: string): CallError | undefined {
  try {
    const errorBody = JSON.parse(text);
    if (!STATUSES.includes(errorBody.status) || typeof errorBody.detail !== "string") return undefined;
    return withHints(new CallError(errorBody.status, errorBody.detail, errorBody), errorBody);
  } catch {
    return undefined;
  }
}
