/**
 * The request that the middleware has passed on, in the shape in which muon reads it for a method.
 *
 * @module
 */

import type { SharedBodyRequest } from "../../rest/body.ts";
import type { BareHeaders, BareSignal } from "../../../runtime/base/http/host.ts";
import type { SharedBody } from "./shared_body.ts";

/** A request whose body is read once, and shared between the method and the middleware. */
export class MethodRequest implements SharedBodyRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: BareHeaders;
  readonly shared: SharedBody;
  readonly #request: Request;

  constructor(request: Request, shared: SharedBody) {
    this.method = request.method;
    this.url = request.url;
    this.headers = request.headers;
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
    return this.shared.isLost;
  }

  bytes(): Promise<Uint8Array> {
    return this.shared.read();
  }
}
