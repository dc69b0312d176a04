/**
 * The request that the middleware has passed on, in the shape in which muon reads it for a method.
 *
 * @module
 */

import type { SharedBodyRequest } from "../../rest/body.ts";
import { bytesOf } from "../../../runtime/base/http/body.ts";
import type { BareHeaders, BareSignal } from "../../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../../runtime/base/http/native_server.ts";
import type { SharedBody } from "./shared_body.ts";

/** A request whose body is read once, and shared between the method and the middleware. */
export class MethodRequest implements SharedBodyRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: BareHeaders;
  readonly shared: SharedBody | undefined;
  readonly #request: Request;

  /** @param shared The body, if the middleware shares it. A `GET` has none. */
  constructor(request: Request, shared: SharedBody | undefined, connection: NativeConnection | undefined) {
    this.method = request.method;
    this.url = request.url;
    this.headers = connection?.copyOfHeaders?.(request.headers) ?? request.headers;
    this.shared = shared;
    this.#request = request;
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
    return this.shared?.read() ?? bytesOf(this.#request);
  }
}
