/**
 * Serves the requests that another server hands over, in the same way as the public port.
 *
 * @module
 */

import { Wakeup } from "../../base/util/async.ts";
import type { Unavailable } from "../../mesh/optional_parts.ts";
import type { LocalDoor } from "../web.ts";
import type { RunInContext } from "../../base/system/async_context.ts";
import type { Peer, RequestHead } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/log.ts";
import { failed, toResponse } from "../../base/http/protocol_router.ts";
import { pathOfUrl } from "../../base/http/request_path.ts";
import { scoped } from "../../base/system/scopes.ts";
import { type ContextPlatform, respondInOwnContext } from "./request_context.ts";
import type { FetchOptions } from "../service.ts";

/** Options of {@link FetchDoor}. */
export interface FetchDoorOptions {
  /** The entry point of the option `web`. */
  readonly site: LocalDoor;
  /** Responds while the service stops. */
  readonly unavailable: Unavailable;
  /** The logger. */
  readonly log: Logger;
  /**
   * The platform's async contexts. They prevent values that a request sets with `enterWith` from leaking into the other
   * server.
   */
  readonly platform: ContextPlatform;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Runs each request in a new async context. @default {none} */
  readonly inScope: RunInContext | undefined;
}

/** An entry point without a port: it responds to the web requests that another server passes to it. */
export class FetchDoor {
  readonly #options: FetchDoorOptions;
  readonly #respond: (request: Request, peer: Peer) => Promise<Response>;
  /** How many requests have no response yet. */
  #pendingRequestCount = 0;
  readonly #idle = new Wakeup();

  constructor(options: FetchDoorOptions) {
    const { site, inScope } = this.#options = options;
    this.#respond = scoped(inScope, (request: Request, peer: Peer) => site.respond(request, { peer }));
  }

  /** Responds to a request. */
  async fetch(request: Request, options: FetchOptions | undefined): Promise<Response> {
    if (this.#options.stopping.aborted) return this.#options.unavailable(request, "this node stops");
    const peer = { address: options?.clientAddress ?? "" };
    this.#pendingRequestCount++;
    try {
      return await respondInOwnContext(() => this.#respond(request, peer), this.#options.platform);
    } catch (error) {
      const { site, log } = this.#options;
      log.error("protocol failed", { protocol: site.name, error });
      const { method, url, headers } = request;
      const head: RequestHead = { method, path: pathOfUrl(url), header: (name) => headers.get(name) };
      return toResponse(failed(head, site));
    } finally {
      if (--this.#pendingRequestCount === 0) this.#idle.wake();
    }
  }

  /**
   * Resolves when every pending request has its response, or when the signal is aborted. No new request is accepted
   * after `stopping` is aborted.
   */
  async drain(signal: AbortSignal): Promise<void> {
    if (this.#pendingRequestCount > 0) await this.#idle.wait(signal);
  }
}
