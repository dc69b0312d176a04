/**
 * Chooses the protocol that handles a request to the edge, and rejects unauthenticated requests to protocols that are
 * not public.
 *
 * @module
 */

import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { notFoundLogger } from "../../../runtime/server/server.ts";
import { EDGE_PROOF, type EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import type { Peer, Protocol, RequestHead } from "../../../runtime/base/http/host.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import {
  asksForSocket,
  failed,
  ProtocolRouter,
  toResponse,
} from "../../../runtime/base/http/protocol_router.ts";
import type { EdgeEnvironment } from "../options.ts";
import { edgeAddressOf } from "../address.ts";
import type { WaitUntil } from "../invocation.ts";
import type { LocalDoor, Upgrade } from "../../../runtime/service/web.ts";

/** A request, and what the runtime knows about it. */
export interface EdgeRequest {
  /** The request. */
  readonly request: Request;
  /** The method, path and headers of the request. */
  readonly head: RequestHead;
  /** The sender of the request. Each request has its own `Peer` object. */
  readonly peer: Peer;
  /** The variables and bindings of the request. @default {those of the latest invocation} */
  readonly environment?: EdgeEnvironment;
  /** Keeps the isolate alive until a promise is settled. */
  readonly waitUntil: WaitUntil;
  /** workerd's `ctx` object, which is passed on to the web site. @default {the platform has none} */
  readonly context?: object | undefined;
  /** Whether the request came through a service binding, which outside callers cannot use. @default {false} */
  readonly trusted?: boolean;
  /** Accepts the request as a WebSocket. @default {the platform accepts none} */
  readonly upgrade?: Upgrade | undefined;
}

/**
 * Who may use a protocol. `open`: anybody. `inner`: the callers that the option `public` admits. `proved`: only callers
 * that use a service binding, or prove that they know `MUON_EDGE_SECRET`.
 */
export type ProtocolAccess = "open" | "inner" | "proved";

/** Options of {@link EdgeDispatcher}. */
export interface EdgeDispatcherOptions {
  /** Whether callers of `inner` protocols must prove that they know `MUON_EDGE_SECRET`. */
  readonly closed: boolean;
  /**
   * Whether the site gets all requests of callers that offer no proof, so that its middleware and its pages may use any
   * path. @default {false}
   */
  readonly isSiteFirst?: boolean;
  /** Verifies that a caller knows `MUON_EDGE_SECRET`. If it is `undefined`, every proof is rejected. */
  readonly key: EdgeKey | undefined;
  /** The `host:port` for which a caller's proof must be signed. @default {that of each request} */
  readonly address: string | undefined;
  /** The logger. */
  readonly log: Logger;
}

/** Passes each request to the protocol that matches it, after checking that the caller may use that protocol. */
export class EdgeDispatcher {
  /** The site, if there is one. It gets the requests that no protocol matches. */
  site: LocalDoor | undefined;
  readonly #options: EdgeDispatcherOptions;
  readonly #router: ProtocolRouter;
  readonly #accessByProtocol = new Map<Protocol, ProtocolAccess>();

  constructor(options: EdgeDispatcherOptions) {
    this.#options = options;
    this.#router = new ProtocolRouter({ onUnserved: notFoundLogger(options.log) });
  }

  /** Adds a protocol. A request goes to the first mounted protocol that matches it. */
  mount(protocol: Protocol, access: ProtocolAccess): void {
    this.#router.mount(protocol);
    this.#accessByProtocol.set(protocol, access);
  }

  /** Returns the response to a request. */
  async answer(edgeRequest: EdgeRequest): Promise<Response> {
    const { request, head, peer, upgrade } = edgeRequest;
    const { site } = this;
    if (site !== undefined && this.#isForSite(edgeRequest, site)) return site.respond(request, edgeRequest);
    const socketRoute = upgrade !== undefined && asksForSocket(head) ? this.#router.socket(head) : undefined;
    if (socketRoute !== undefined && "refusal" in socketRoute) {
      return site?.respond(request, edgeRequest) ?? toResponse(socketRoute.refusal);
    }
    const socket = socketRoute && "protocol" in socketRoute ? socketRoute : undefined;
    const protocol: Protocol | undefined = socket?.protocol ?? this.#router.http(head);
    if (protocol === undefined || protocol.yields?.(head) && site?.hasRoute(head)) {
      return site?.respond(request, edgeRequest) ?? toResponse(this.#router.notFound(head));
    }
    const access = this.#accessByProtocol.get(protocol);
    const needsProof = access === "proved" || access === "inner" && this.#options.closed;
    const proofProblem = needsProof && !edgeRequest.trusted
      ? await this.#proofProblemOf(edgeRequest)
      : undefined;
    if (proofProblem !== undefined) return forbiddenResponse(proofProblem);
    try {
      if (socket === undefined) return await protocol.fetch!(request, peer);
      const { subprotocol, maxMessage = Infinity } = socket.protocol;
      return upgrade!({ subprotocol, maxMessage, open: (opened) => protocol.socket!(opened, peer) });
    } catch (error) {
      this.#options.log.error("protocol failed", {
        protocol: protocol.name,
        path: head.path.split("?", 1)[0],
        error,
      });
      return toResponse(failed(head, protocol));
    }
  }

  /** Whether the site gets a request before any protocol does. */
  #isForSite({ request, head, trusted }: EdgeRequest, site: LocalDoor): boolean {
    if (!this.#options.isSiteFirst || trusted || head.header(EDGE_PROOF) !== null) return false;
    return head.path !== "/healthz" || site.declares(head.path) || !site.acceptsProbe(request);
  }

  async #proofProblemOf({ request, head }: EdgeRequest): Promise<string | undefined> {
    const { key, address = edgeAddressOf(new URL(request.url)).address } = this.#options;
    const proofHeader = head.header(EDGE_PROOF);
    if (proofHeader === null) {
      return "the caller needs a service binding, or the same MUON_EDGE_SECRET as the service";
    }
    return key === undefined
      ? "the service has no MUON_EDGE_SECRET"
      : await key.problemOf(proofHeader, address);
  }
}

/**
 * Returns the 403 response for a missing or invalid proof. It has the format of a Connect error, which muon's clients
 * can parse.
 */
function forbiddenResponse(problem: string): Response {
  const { status, detail } = ownError("permission_denied", `This path is not public: ${problem}`);
  return Response.json({ code: status, message: detail }, { status: 403 });
}
