/**
 * A request of `Deno.serve`. Its headers are read once, and a body that may be cut off unnoticed is checked.
 *
 * @module
 */

import type { RequestHead } from "../../runtime/base/http/host.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { ChunkReader } from "../../runtime/base/util/chunk_reader.ts";
import { machineClock } from "../machine/clock.ts";
import { WebRequest } from "../web/web_request.ts";
import { HeaderList } from "./header_list.ts";

const CUT_OFF = "The client has canceled the request before its body was complete";

/** A request with a copy of its headers. */
export class DenoRequest extends WebRequest {
  readonly #headers: HeaderList;
  readonly #onLasting: (() => void) | undefined;
  /** The request whose body may be read. It is `undefined` until a copy is needed, because copying is slow. */
  #checked: Request | undefined;

  /** @param onLasting Is called if the request may take long. */
  constructor(request: Request, onLasting?: () => void) {
    super(request);
    this.#onLasting = onLasting;
    this.#headers = new HeaderList(request);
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
