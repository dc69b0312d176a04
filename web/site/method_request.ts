/**
 * The request that the middleware has passed on, as a method's handler reads it.
 *
 * @module
 */

import type { SharedRequest } from "../../runtime/rest/body.ts";
import type { BareHeaders, BareSignal } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import { bytesOf } from "../../runtime/util/body.ts";
import type { SharedBody } from "./shared_body.ts";

/** Copies the headers once, because a call asks for many of them, and each lookup in `Headers` is a call into the runtime. */
export class MethodRequest implements SharedRequest, BareHeaders {
  readonly method: string;
  readonly url: string;
  readonly path: string;
  readonly shared: SharedBody | undefined;
  readonly #request: Request;
  /** A search in a short list costs less than a `Map`, which hashes each name. */
  readonly #names: string[] = [];
  readonly #values: string[] = [];

  constructor(request: Request, shared: SharedBody | undefined) {
    this.method = request.method;
    this.url = request.url;
    this.path = pathOfUrl(this.url);
    this.shared = shared;
    this.#request = request;
    request.headers.forEach((value, name) => {
      this.#names.push(name);
      this.#values.push(value);
    });
  }

  get headers(): BareHeaders {
    return this;
  }

  get signal(): BareSignal {
    return this.#request.signal;
  }

  get body(): Request["body"] {
    return this.#request.body;
  }

  get bodyUsed(): boolean {
    return this.shared?.isLost ?? this.#request.bodyUsed;
  }

  bytes(): Promise<Uint8Array> {
    return this.shared?.read(undefined) ?? bytesOf(this.#request);
  }

  get(name: string): string | null {
    const at = this.#names.indexOf(name.toLowerCase());
    return at < 0 ? null : this.#values[at]!;
  }

  forEach(told: (value: string, name: string) => void): void {
    this.#names.forEach((name, at) => told(this.#values[at]!, name));
  }
}
