/**
 * Serves a site on the runtime's own server. The site gets the runtime's `Request`, and the runtime gets the site's `Response`.
 *
 * @module
 */

import { type Clock, sleep } from "../../runtime/system/clock.ts";
import type { Host, HostOptions, Peer, Protocol } from "../../runtime/system/host.ts";
import type { NativeConnection } from "../../runtime/system/native_server.ts";
import {
  draining,
  ProtocolRouter,
  type SiteProtocol,
  toResponse,
} from "../../runtime/system/protocol_router.ts";
import { broken, type Report, reporter } from "./report.ts";
import { headOf } from "./request_head.ts";

/** How long clients have for a last request before a drain closes their idle connections, in ms. */
const HANDOVER = 1_000;
/** How often a drain looks whether the work has ended, in ms. */
const LOOK = 10;

/** What `Bun.serve` and `Deno.serve` have in common as the host of a site. */
export abstract class NativeHost implements Host {
  abstract readonly addresses: readonly string[];
  readonly #clock: Clock;
  readonly #mounts: ProtocolRouter;
  readonly #report: Report;
  #state: "serving" | "leaving" | "draining" = "serving";

  constructor(options: HostOptions, clock: Clock) {
    this.#clock = clock;
    this.#mounts = new ProtocolRouter(options);
    this.#report = reporter(options);
  }

  mount(protocol: Protocol): Disposable {
    return this.#mounts.mount(protocol);
  }

  async handOver(signal: AbortSignal): Promise<void> {
    this.#state = "leaving";
    await sleep(this.#clock, HANDOVER, { signal }).catch(() => {});
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#state = "draining";
    await this.finish(async (isDone) => {
      while (!signal.aborted && !isDone()) await sleep(this.#clock, LOOK, { signal }).catch(() => {});
    });
  }

  abstract [Symbol.asyncDispose](): Promise<void>;

  /** Closes the port, and lets the running requests end. `until` waits for a condition, unless the time is up. */
  protected abstract finish(until: (isDone: () => boolean) => Promise<void>): Promise<void>;

  /** Responds to a request of the runtime. */
  protected async respond(request: Request, peer: Peer, connection: NativeConnection): Promise<Response> {
    const head = headOf(request);
    if (this.#state === "draining") return asLast(toResponse(draining(head)));
    const protocol: SiteProtocol | undefined = this.#mounts.http(head);
    if (protocol === undefined) return toResponse(this.#mounts.notFound(head));
    try {
      const response = await protocol.fetch!(request, peer, connection);
      return this.#state === "serving" || response.status === 101 ? response : asLast(response);
    } catch (error) {
      return toResponse(broken(error, { report: this.#report, protocol, request: head }));
    }
  }
}

/** A further request on this connection could cross its close. */
function asLast(response: Response): Response {
  const last = new Response(response.body, response);
  last.headers.set("connection", "close");
  return last;
}
