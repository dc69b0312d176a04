/**
 * Decides which protocol gets a request to the edge, and keeps strangers out of those that are not public.
 *
 * @module
 */

import type { MuonError } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import { notFoundLogger } from "../server/not_found.ts";
import { EDGE_PROOF, type EdgeKey } from "../system/edge_key.ts";
import type { Peer, Protocol, RequestHead } from "../system/host.ts";
import type { Logger } from "../system/log.ts";
import { asksForSocket, failed, ProtocolRouter, toResponse } from "../system/protocol_router.ts";
import type { EdgeEnvironment } from "./options.ts";
import { placeOf } from "./place.ts";
import type { WaitUntil } from "./visit.ts";
import type { LocalDoor, Upgrade } from "../rest/web.ts";

/** A request, and what the runtime knows about it. */
export interface EdgeRequest {
  /** The request. */
  readonly request: Request;
  /** Its method, path and headers. */
  readonly head: RequestHead;
  /** Who sent it. Each request has an object of its own. */
  readonly peer: Peer;
  /** Its variables and bindings. @default {those of the latest invocation} */
  readonly environment?: EdgeEnvironment;
  /** Keeps the isolate alive until a promise is settled. */
  readonly waitUntil: WaitUntil;
  /** workerd's `ctx`, for the site. @default {the platform has none} */
  readonly context?: object | undefined;
  /** Whether it has come through a binding, which strangers cannot reach. @default {false} */
  readonly trusted?: boolean;
  /** Accepts its WebSocket. @default {the platform accepts none} */
  readonly upgrade?: Upgrade | undefined;
}

/** Who may use a protocol: anybody, those whom the option `public` admits, or only callers with a proof or a binding. */
export type Access = "open" | "inner" | "proved";

/** Options of {@link Door}. */
export interface DoorOptions {
  /** Whether `inner` protocols need a proof. */
  readonly closed: boolean;
  /** Whether some services need a proof, although the door is not `closed`. @default {false} */
  readonly partlyClosed?: boolean;
  /** Checks proofs. `undefined`: none holds. */
  readonly key: EdgeKey | undefined;
  /** The `host:port` that proofs are for. @default {that of each request} */
  readonly address: string | undefined;
  /** Log. */
  readonly log: Logger;
}

/** Passes requests to protocols. */
export class Door {
  /** Gets the requests of strangers, and those that no protocol matches. */
  web: LocalDoor | undefined;
  readonly #options: DoorOptions;
  readonly #router: ProtocolRouter;
  readonly #access = new Map<Protocol, Access>();
  /** What is wrong with the proof of each peer that a partly closed door has let through to an `inner` protocol. */
  readonly #strangers = new WeakMap<Peer, string>();

  constructor(options: DoorOptions) {
    this.#options = options;
    this.#router = new ProtocolRouter({ onUnserved: notFoundLogger(options.log) });
  }

  /**
   * Adds a protocol. The first one that matches a request gets it.
   *
   * @param routes They get the requests for which the protocol would only say "not found".
   */
  mount(protocol: Protocol, access: Access, routes?: Protocol): void {
    if (routes !== undefined && protocol.yields !== undefined) {
      const matches = (head: RequestHead): boolean => protocol.yields!(head) && routes.matches(head);
      this.mount(
        { name: routes.name, matches, fetch: (request, peer) => routes.fetch!(request, peer) },
        "open",
      );
    }
    this.#router.mount(protocol);
    this.#access.set(protocol, access);
  }

  /** Returns the response to a request. */
  async answer(asked: EdgeRequest): Promise<Response> {
    const { request, head, peer, upgrade } = asked;
    const { web } = this;
    const isProbe = head.path === "/healthz" && !web?.declares(head.path);
    if (web && !asked.trusted && head.header(EDGE_PROOF) === null && !isProbe) {
      return web.respond(request, asked);
    }
    const socket = upgrade !== undefined && asksForSocket(head) ? this.#router.socket(head) : undefined;
    if (socket !== undefined && "refusal" in socket) return toResponse(socket.refusal);
    const protocol: Protocol | undefined = socket?.protocol ?? this.#router.http(head);
    if (protocol === undefined) {
      return web?.respond(request, asked) ?? toResponse(this.#router.notFound(head));
    }
    const access = this.#access.get(protocol);
    const needsProof = access !== "inner" || this.#options.closed;
    if (!asked.trusted && access !== "open" && (needsProof || this.#options.partlyClosed)) {
      const problem = await this.#problemOf(asked);
      if (problem !== undefined && needsProof) return refusal(problem);
      if (problem !== undefined) this.#strangers.set(peer, problem);
    }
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

  /** Returns why a peer may not call a service that needs a proof, at a door that is partly closed. */
  refusalOf(peer: Peer): MuonError | undefined {
    const problem = this.#strangers.get(peer);
    return problem === undefined ? undefined : notPublic(problem);
  }

  async #problemOf({ request, head }: EdgeRequest): Promise<string | undefined> {
    const { key, address = placeOf(new URL(request.url)).address } = this.#options;
    const proof = head.header(EDGE_PROOF);
    if (proof === null) {
      return "the caller needs a service binding, or the same MUON_EDGE_SECRET as the service";
    }
    return key === undefined ? "the service has no MUON_EDGE_SECRET" : await key.problemOf(proof, address);
  }
}

function notPublic(problem: string): MuonError {
  return ownError("permission_denied", `This path is not public: ${problem}`);
}

/** In the form of Connect's errors, which muon's clients read. */
function refusal(problem: string): Response {
  const { status, detail } = notPublic(problem);
  return Response.json({ code: status, message: detail }, { status: 403 });
}
