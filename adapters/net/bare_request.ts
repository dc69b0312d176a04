/**
 * A `node:http` request as a bare request. The web's `Request`, `Response`, `Headers`,
 * streams and signal are expensive for small calls.
 *
 * @module
 */

import type { IncomingMessage } from "node:http";
import type { BareHeaders, BareSignal } from "../../runtime/base/http/host.ts";
import { pathOfTarget } from "../../runtime/base/http/request_path.ts";
import type { HostRequest } from "../../runtime/base/http/web_messages.ts";
import { plainBytes } from "../../runtime/base/util/bytes.ts";
import { Reassembly } from "../../runtime/base/util/reassembly.ts";
import { Departure } from "../../runtime/base/http/abort_event.ts";
import { bodyOf, discardBody } from "./http_bridge.ts";

/** A request. The same object serves as its headers and its signal. */
export class NodeRequest extends Departure implements HostRequest, BareHeaders {
  readonly secure: boolean;
  readonly #message: IncomingMessage;
  #body: ReadableStream<Uint8Array<ArrayBuffer>> | undefined;
  /** Rejects the pending read of the whole body. */
  #cutOff: (() => void) | undefined;

  /**
   * @param message The request. Its body is not read yet.
   * @param secure Whether it has come over TLS.
   */
  constructor(message: IncomingMessage, secure: boolean = false) {
    super();
    this.secure = secure;
    this.#message = message;
  }

  get method(): string {
    return this.#message.method ?? "GET";
  }

  get path(): string {
    return pathOfTarget(this.#message.url ?? "/");
  }

  get url(): string {
    return `http://localhost${this.path}`;
  }

  get absoluteUrl(): string | undefined {
    const target = this.#message.url ?? "/";
    return target.startsWith("/") ? undefined : URL.parse(target)?.href;
  }

  get headers(): BareHeaders {
    return this;
  }

  get signal(): BareSignal {
    return this;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    return this.#body ??= bodyOf(this.#message, {
      cancel: () => discardBody(this.#message),
      error: (cause) => cause ?? cutOffError(),
    });
  }

  async bytes(): Promise<Uint8Array> {
    // A body that arrived with the headers is available after this microtask, and needs no listener.
    await undefined;
    if (this.aborted) throw cutOffError();
    const first = this.#message.read() as Uint8Array | null;
    const { complete, headers } = this.#message;
    // `node:http` returns parts of a large shared buffer.
    return complete && first?.length === Number(headers["content-length"])
      ? new Uint8Array(first)
      : await this.#rest(first);
  }

  /** Reads the rest of the body, and returns it together with the part that was read before. */
  #rest(first: Uint8Array | null): Promise<Uint8Array> {
    const parts = new Reassembly();
    if (first !== null) parts.add(first);
    return new Promise((resolve, reject) => {
      this.#cutOff = () => reject(cutOffError());
      this.#message.on("data", (part: Uint8Array) => parts.add(part));
      this.#message.on("end", () => {
        this.#cutOff = undefined;
        resolve(plainBytes(parts.take()));
      });
    });
  }

  get(name: string): string | null {
    const value = this.#message.headers[name];
    if (typeof value === "string") return value;
    return Array.isArray(value) ? value.join(", ") : null;
  }

  forEach(told: (value: string, name: string) => void): void {
    const { headers } = this.#message;
    for (const name in headers) told(this.get(name)!, name);
  }

  override abort(): void {
    super.abort();
    this.#cutOff?.();
  }
}

/** Returns the error with which the read of a body fails if its client has left. */
export function cutOffError(): TypeError {
  // The code is that of `node:http`, by which programs tell a client that has left from a bug.
  return Object.assign(new TypeError("The client went before the request's body was complete"), {
    code: "ECONNRESET",
  });
}
