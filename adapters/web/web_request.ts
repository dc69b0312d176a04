/**
 * A web `Request` for hosts and protocols. Expensive properties are read late and only once.
 *
 * @module
 */

import type { BareHeaders, BareRequest, BareSignal, RequestHead } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";

/** A request. The same object serves as its head and its headers. */
export class WebRequest implements BareRequest, BareHeaders, RequestHead {
  readonly method: string;
  readonly url: string;
  readonly path: string;
  /** The original `Request`. */
  readonly web: Request;

  /** @param web The server's request. */
  constructor(web: Request) {
    this.web = web;
    this.method = web.method;
    const url = web.url;
    this.url = url;
    this.path = pathOfUrl(url);
  }

  /** The request for protocols that read its URL. The URL is complete, and its path is {@link path}. */
  get forFetch(): Request {
    const { url, path } = this;
    if (!url.startsWith("/") && url.endsWith(path) && URL.canParse(url)) return this.web;
    return new Request(`http://localhost${path}`, this.web);
  }

  get headers(): BareHeaders {
    return this;
  }

  get signal(): BareSignal {
    return this.web.signal;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> | null {
    return this.web.body;
  }

  /** Tells the server that the request may take long. Only some servers need to know. */
  lasts(): void {}

  bytes(): Promise<Uint8Array> {
    return this.web.bytes();
  }

  header(name: string): string | null {
    return this.web.headers.get(name);
  }

  get(name: string): string | null {
    return this.web.headers.get(name);
  }

  forEach(told: (value: string, name: string) => void): void {
    this.web.headers.forEach(told);
  }
}
