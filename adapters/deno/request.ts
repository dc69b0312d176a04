/**
 * A request of `Deno.serve`. Each `headers.get` on Deno is a call into the runtime, and choosing the protocol of a
 * request takes a dozen of them. So the headers are read once. A body that may be cut off unnoticed is checked.
 *
 * @module
 */

import { HeaderList } from "../../runtime/base/http/header_list.ts";
import type { RequestHead } from "../../runtime/base/http/host.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { ChunkReader } from "../../runtime/base/util/chunk_reader.ts";
import { machineClock } from "../machine/clock.ts";
import { WebRequest } from "../web/web_request.ts";

const CUT_OFF = "The client has canceled the request before its body was complete";

/** A header as it was received. Several may have the same name. */
type Header = readonly [name: string, value: string];

/**
 * The symbol under which Deno stores the internal state of a request; `null` if this version of Deno has no such
 * symbol.
 */
let stateKey: symbol | null | undefined;

/** A request with a copy of its headers. The copy stays short, because Deno refuses a request with too many headers. */
export class DenoRequest extends WebRequest {
  readonly #headers: HeaderList;
  readonly #onLasting: (() => void) | undefined;
  /** The request whose body may be read. It is `undefined` until a copy is needed, because copying is slow. */
  #checked: Request | undefined;

  /** @param onLasting Is called if the request may take long. */
  constructor(request: Request, onLasting?: () => void) {
    super(request);
    this.#onLasting = onLasting;
    this.#headers = headerListOf(request);
    if (!mayHaveHttp2Body(this)) this.#checked = request;
    else if (this.header("content-length") === null) this.#checked = withCheckedBody(request);
  }

  override get forFetch(): Request {
    const checked = this.#checked ??= withCheckedBody(this.web);
    return checked === this.web ? super.forFetch : new WebRequest(checked).forFetch;
  }

  override get body(): ReadableStream<Uint8Array<ArrayBuffer>> | null {
    return (this.#checked ??= withCheckedBody(this.web)).body;
  }

  override bytes(): Promise<Uint8Array> {
    return this.#checked?.bytes() ?? this.web.bytes().then((bytes) => {
      if (bytes.length < Number(this.header("content-length"))) throw new TypeError(CUT_OFF);
      return bytes;
    });
  }

  override lasts(): void {
    this.#onLasting?.();
  }

  override header(name: string): string | null {
    return this.#headers.get(name);
  }

  override get(name: string): string | null {
    return this.header(name);
  }

  override forEach(callback: (value: string, name: string) => void): void {
    this.#headers.forEach(callback);
  }
}

/**
 * Copies the headers of a request. Uses Deno's internal header list if available, because `Headers` would copy and
 * sort that list first.
 */
export function headerListOf(request: Request): HeaderList {
  if (stateKey === undefined) {
    stateKey = Object.getOwnPropertySymbols(request).find(({ description }) => description === "request") ??
      null;
  }
  const received: unknown = stateKey && Reflect.get(request, stateKey)?.headerList;
  if (!Array.isArray(received) || !Array.isArray(received[0])) return HeaderList.of(request.headers);
  const list = new HeaderList();
  for (const header of received as readonly Header[]) list.append(header[0], header[1]);
  return list;
}

/**
 * Whether a request may have a body over HTTP/2, and so needs {@link withCheckedBody}. Deno does not tell the version.
 * But HTTP/1.1 requires `Host`, and a body there has `Content-Length` or `Transfer-Encoding`.
 */
export function mayHaveHttp2Body(head: RequestHead): boolean {
  if (head.method === "GET" || head.method === "HEAD") return false;
  return head.header("host") === null ||
    head.header("content-length") === null && head.header("transfer-encoding") === null;
}

/**
 * Returns a copy of a request whose body fails if it is cut off. `Deno.serve` ends the body of a reset HTTP/2 request
 * without an error, so that a part would pass for the whole.
 */
export function withCheckedBody(request: Request): Request {
  if (request.body === null) return request;
  // Without a declared length, only the signal tells of a reset, and only if it was accessed before.
  const { signal, headers } = request;
  const declaredLength = headers.get("content-length");
  const reader = new ChunkReader(request.body);
  let length = 0;
  const isWhole = async (): Promise<boolean> => {
    if (declaredLength !== null) return length >= Number(declaredLength);
    // The signal may be aborted a tick after the body has ended.
    await sleep(machineClock, 0);
    return !signal.aborted;
  };
  const body = new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const chunk = await reader.read();
      if (chunk !== undefined) {
        length += chunk.length;
        controller.enqueue(chunk);
      } else if (await isWhole()) controller.close();
      else throw new TypeError(CUT_OFF);
    },
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
  return new Request(request, { body });
}
