/**
 * Chooses the protocol that handles a request. All hosts share this code.
 *
 * @module
 */

import { utf8 } from "../util/bytes.ts";
import { TOKEN_PREFIX } from "./token_subprotocol.ts";
import { MuonError } from "../model/errors.ts";
import type { BareAnswer, HostOptions, Peer, Protocol, RequestHead } from "./host.ts";
import type { NativeConnection, NativeOptions } from "./native_server.ts";

/** A protocol that handles WebSockets. */
export type SocketProtocol = Protocol & Required<Pick<Protocol, "socket" | "subprotocol">>;
/** A protocol that handles HTTP requests. */
export type FetchProtocol = Protocol & Required<Pick<Protocol, "fetch">>;

/** What the port of a site has to know about it. */
export interface SiteNeeds {
  /** Whether its responses come from an application. @default {true if it has no `answer`} */
  readonly hasApp?: boolean | undefined;
  /** Whether `upgrade` takes only WebSockets, so that other offers are ignored. @default {false} */
  readonly upgradesOnlySockets?: boolean | undefined;
  /** Set if it asks for the runtime's own server. */
  readonly native?: NativeOptions | undefined;
}

/** A protocol that may serve a site. */
export interface SiteProtocol extends Protocol, SiteNeeds {
  /** Gets a `connection` from the runtime's own server. */
  fetch?(request: Request, peer: Peer, connection?: NativeConnection): Promise<Response> | Response;
}

/** A protocol that has advice for a request whose path no protocol of its port matches. */
export interface AdvisingProtocol {
  /** Ends the message of the 404. */
  readonly notFoundHint?: string | undefined;
}

/** An error response from the host itself. */
export interface Refusal {
  /** HTTP status. */
  readonly status: number;
  /** JSON body in Go Micro's error format. */
  readonly body: Uint8Array;
}

/**
 * The protocols that are mounted on one host, in order. The first one that supports the kind of request and matches it
 * handles it.
 *
 * @example
 * ```ts
 * const mounts = new ProtocolRouter({});
 * using mounted = mounts.mount(protocol);
 * mounts.http({ method: "GET", path: "/healthz", header: () => null })?.fetch(request, peer);
 * ```
 */
export class ProtocolRouter {
  #protocols: readonly (Protocol & AdvisingProtocol)[] = [];
  readonly #onUnserved: HostOptions["onUnserved"];

  constructor(options: Pick<HostOptions, "onUnserved">) {
    this.#onUnserved = options.onUnserved;
  }

  /**
   * Adds a protocol after the existing ones. Disposing the result removes it.
   *
   * @throws {TypeError} If the protocol handles nothing, or handles WebSockets without a subprotocol.
   */
  mount(protocol: Protocol): Disposable {
    const { name } = protocol;
    if (protocol.socket !== undefined && protocol.subprotocol === undefined) {
      throw new TypeError(
        `Cannot mount protocol "${name}": it has "socket" and needs "subprotocol" beside it`,
      );
    }
    if (
      protocol.fetch === undefined && protocol.socket === undefined
    ) {
      throw new TypeError(`Cannot mount protocol "${name}": it has none of "fetch", "socket"`);
    }
    this.#protocols = [...this.#protocols, protocol];
    return {
      [Symbol.dispose]: () => {
        const at = this.#protocols.indexOf(protocol);
        if (at >= 0) this.#protocols = this.#protocols.toSpliced(at, 1);
      },
    };
  }

  /** Returns the protocol that handles this HTTP request. */
  http(head: RequestHead): FetchProtocol | undefined {
    for (const protocol of this.#protocols) {
      if (protocol.fetch !== undefined && protocol.matches(head)) return protocol as FetchProtocol;
    }
    return undefined;
  }

  /** Returns the protocol that handles the WebSocket of this upgrade request, or an error response. */
  socket(head: RequestHead): { readonly protocol: SocketProtocol } | { readonly refusal: Refusal } {
    const offered = subprotocols(head.header("sec-websocket-protocol"));
    const served: string[] = [];
    for (const protocol of this.#protocols) {
      if (protocol.socket === undefined || !protocol.matches(head)) continue;
      if (protocol.text === true) return { protocol: textProtocol(protocol, { head, offered }) };
      if (offered.includes(protocol.subprotocol!)) return { protocol: protocol as SocketProtocol };
      served.push(protocol.subprotocol!);
    }
    if (served.length === 0) return { refusal: this.notFound(head) };
    const offer = offered.length === 0 ? "none" : offered.join(", ");
    return {
      refusal: refusal(
        400,
        new MuonError(
          "invalid_argument",
          `the WebSocket subprotocols offered for ${head.path} are not served: offered ${offer}, served ${
            served.join(", ")
          }`,
          { id: "muon.host" },
        ),
      ),
    };
  }

  /** Returns the response to a request that no protocol matches: 404, with a body that names the path. */
  notFound(head: RequestHead): Refusal {
    this.#onUnserved?.(head);
    const isJson = head.method === "POST" && head.path === "/" &&
      /^application\/json(;|$)/.test(head.header("content-type") ?? "");
    const hint = isJson
      ? "; JSON-RPC needs a service's own port, and the transport mucp"
      : this.#protocols.find(({ notFoundHint }) => notFoundHint)?.notFoundHint ?? "";
    return refusal(
      404,
      new MuonError("not_found", `nothing is served at ${head.method} ${head.path}${hint}`, {
        id: "muon.host",
      }),
    );
  }
}

/** Headers of an upgrade request that are kept, if a host cannot list them all. */
const KEPT = [
  "host",
  "origin",
  "cookie",
  "authorization",
  "x-api-key",
  "forwarded",
  "x-forwarded-for",
  "x-real-ip",
];

/** Returns the protocol for one socket. Some runtimes forget the request after the upgrade, so its head is copied. */
function textProtocol(
  protocol: Protocol,
  { head: asked, offered }: {
    readonly head: RequestHead;
    readonly offered: readonly string[];
  },
): SocketProtocol {
  const headers = new Map<string, string>();
  const keep = (value: string | null, name: string) => value !== null && headers.set(name, value);
  if (asked.forEach === undefined) { for (const name of KEPT) keep(asked.header(name), name); }
  else asked.forEach(keep);
  const { method, path } = asked;
  const head: RequestHead = {
    method,
    path,
    header: (name) => headers.get(name) ?? null,
    forEach: (told) => headers.forEach(told),
  };
  const subprotocol = selectSubprotocol(offered, protocol.subprotocol!);
  return {
    name: protocol.name,
    matches: () => true,
    text: true,
    subprotocol,
    socket: (socket, peer) => protocol.socket!(socket, peer, head),
  };
}

/** Returns the response during a graceful shutdown: 503, so that the caller tries another node. */
export function draining(head: RequestHead): Refusal {
  return refusal(
    503,
    new MuonError("unavailable", `this host stops and does not take ${head.method} ${head.path}`, {
      id: "muon.host",
    }),
  );
}

/**
 * Returns the response when a protocol's `fetch` throws, which it should not: 500. The client does not see the error.
 */
export function failed(head: RequestHead, protocol: Protocol): Refusal {
  return refusal(
    500,
    new MuonError("internal", `protocol "${protocol.name}" failed at ${head.method} ${head.path}`, {
      id: "muon.host",
    }),
  );
}

/**
 * Returns the response to a method that {@link https://fetch.spec.whatwg.org/#forbidden-method | no web `Request` may have};
 * `undefined` for all other methods. A protocol that needs a `Request` fails for these, and that is the client's mistake.
 */
export function forbiddenMethod({ method }: RequestHead): Refusal | undefined {
  if (method !== "TRACE" && method !== "TRACK" && method !== "CONNECT") return undefined;
  const options = { id: "muon.host", code: 405 };
  return refusal(405, new MuonError("unimplemented", `this server does not take ${method}`, options));
}

/** Converts an error response to an answer. */
export function toAnswer({ status, body }: Refusal): BareAnswer & Refusal {
  return { status, headers: { "content-type": "application/json" }, body };
}

/** Converts an error response to a web `Response`. */
export function toResponse({ status, body }: Refusal): Response {
  return new Response(body as Uint8Array<ArrayBuffer>, {
    status,
    headers: { "content-type": "application/json" },
  });
}

/**
 * Whether a request asks for a WebSocket. Only a GET request can.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc6455#section-4.1 | RFC 6455 §4.1}.
 */
export function asksForSocket(head: RequestHead): boolean {
  return head.method === "GET" && head.header("upgrade")?.toLowerCase() === "websocket";
}

/** Selects `preferred`, or else the first offer, because a browser fails if the server selects none of its offers. */
export function selectSubprotocol(offered: readonly string[], preferred: string): string {
  return offered.includes(preferred) ? preferred : offered[0] ?? "";
}

/** Returns the subprotocols of a `Sec-WebSocket-Protocol` header. Clients separate them with or without a space. */
export function subprotocols(header: string | null): readonly string[] {
  if (header === null) return [];
  return header.split(",").map((name) => name.trim())
    // The token of a typed client is no subprotocol that an error may repeat.
    .filter((name) => name !== "" && !name.startsWith(TOKEN_PREFIX));
}

function refusal(status: number, error: MuonError): Refusal {
  return { status, body: utf8(JSON.stringify(error)) };
}
