/**
 * Opens a port behind a {@link Guard}, after checking that the address is safe with the given token and TLS.
 *
 * @module
 */

import { givenReason, MuonError, withReason } from "../../runtime/model/errors.ts";
import { listenTls } from "../../runtime/service/tls.ts";
import { isLoopback, parseAddress } from "../../runtime/system/host_port.ts";
import type { StoppingHost } from "../../runtime/system/hand_over.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { Peer } from "../../mod.ts";
import { LIMITS, type Limits } from "../../runtime/model/policy.ts";
import type {
  BareAnswer,
  BareRequest,
  MessageSocket,
  Protocol,
  ProxyAnswer,
  RequestHead,
} from "../../runtime/system/host.ts";
import type { SiteHostOptions } from "../../runtime/system/native_server.ts";
import type { SiteProtocol } from "../../runtime/system/protocol_router.ts";
import { answerOf } from "../../runtime/system/web_messages.ts";
import { checkedOption, OptionError } from "../../runtime/config/option_error.ts";
import { Guard, type GuardedRequest, type GuardOptions } from "./guard.ts";
import type { Ops } from "./ops.ts";
import { LOGGED } from "../../web/gateway/outside_error.ts";
import { offersTypedSocket } from "../../web/calls/typed_socket.ts";
import { TYPED_SOCKET } from "../../runtime/model/typed_socket.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import { asksForReadiness, readinessAnswer } from "../../runtime/rest/readiness_probe.ts";
import { responseOf } from "../../runtime/system/response.ts";

/** Fewest characters of a token. */
const SHORTEST_TOKEN = 16;

/** A server behind a {@link Guard}. Disposing it closes the port. */
export interface GuardedServer extends AsyncDisposable {
  /** Where it is reached: `http://127.0.0.1:8082`. */
  readonly url: string;
  /** Stops accepting connections. Resolves when the existing ones are closed, or when the signal is aborted. */
  drain(signal: AbortSignal): Promise<void>;
  /** Before a drain, lets clients move to the server that replaces this one without losing a request. */
  handOver?(signal: AbortSignal, isBrief?: boolean): Promise<void> | undefined;
}

/** What responds to the requests that a guard lets through. */
export interface Handlers extends Pick<SiteProtocol, "hasApp" | "native"> {
  /** Responds to a request. */
  readonly fetch: NonNullable<SiteProtocol["fetch"]>;
  /** Does the same without a web `Request`, which costs less on Node. */
  readonly answer?: (request: BareRequest, peer: Peer) => BareAnswer | Promise<BareAnswer>;
  /** Takes the WebSockets that `sockets` does not. */
  readonly upgrade?: (request: BareRequest, peer: Peer) => ProxyAnswer | Promise<ProxyAnswer>;
  /**
   * Returns the result for a `/readyz` that the guard refuses, as a load balancer may ask by any name; `undefined`: the
   * refusal stays.
   */
  readonly isReady?: () => boolean | undefined;
}

/** Paths of a server with their own handlers, origins and content types. Its names and its token apply to them, too. */
export interface Section extends Handlers, Pick<GuardOptions, "origins" | "types" | "preflights"> {
  /** Whether a request belongs to it. */
  readonly matches: (head: RequestHead) => boolean;
}

/**
 * Listens, and passes on the requests that a {@link Guard} lets through.
 *
 * @param line Has the machine, the flags for TLS, and the log.
 * @param options `address`: `host:port`.
 * @throws {OptionError} If other machines could reach it, and it has neither a token nor client certificates, or no TLS.
 *
 * @example
 * ```ts
 * await using server = await serveGuarded(line, {
 *   name: "web",
 *   address: "127.0.0.1:8082",
 *   fetch: () => new Response("hello"),
 * });
 * ```
 */
export async function serveGuarded(
  line: Pick<CommandLine, "system" | "options" | "tlsEnabled"> & Partial<Pick<CommandLine, "log">>,
  { address, addressFlag, sockets, hasTypedSockets, section, ops, limits = LIMITS, ...who }:
    & GuardOptions
    & Handlers
    & {
      readonly address: string;
      /** The flag that sets the address, for errors. @default {`--NAME_address`} */
      readonly addressFlag?: string;
      /** Limits for connections, and for the time that a request takes to arrive. @default {LIMITS} */
      readonly limits?: Limits;
      /** Adds the paths for operators, which need no token, and counts the requests. */
      readonly ops?: Ops;
      /** Serves some paths with other rules. */
      readonly section?: Section | undefined;
      /** Takes WebSockets of text. */
      readonly sockets?: {
        takesSocket(path: string): boolean;
        socket(socket: MessageSocket, peer: Peer, head: RequestHead): void;
      };
      /** Whether `sockets` also serves the browser's typed client. @default {false} */
      readonly hasTypedSockets?: boolean;
    },
): Promise<GuardedServer> {
  const { name, hosts = [] } = who;
  const { system: { platform }, log } = line;
  const { hostname, port, tls } = await checkListening(line, { ...who, address, addressFlag });
  const local = isLoopback(hostname);
  const rules = { ...who, local, hosts: local ? hosts : [platform.hostname, ...hosts] };
  const upgrades = (who.upgrade ?? section?.upgrade) !== undefined;
  const { maxMessage } = limits;
  const listening: SiteHostOptions = {
    native: who.native,
    hostname,
    port,
    upgrades,
    exposed: true,
    limits,
    maxMessage,
    ...(log && {
      report(message: string, error: unknown) {
        if (!(error instanceof MuonError && LOGGED.has(error))) log.error(message, { error });
      },
    }),
    ...(tls === undefined ? {} : { tls }),
  };
  const host: StoppingHost = await platform.serve(listening)
    .catch(
      (cause) => {
        if (!(cause instanceof StartError)) throw cause;
        const error = new StartError(
          cause.message.replaceAll("--server_address", addressFlag ?? `--${name}_address`),
          { cause },
        );
        throw withReason(error, givenReason(cause));
      },
    );
  // A server without a flag for who calls, as those of `muon dev`, has none for TLS either.
  const hasFlags = who.authFlag !== null;
  if (
    hasFlags && tls === undefined && line.options.tls?.cert !== undefined && line.tlsEnabled === undefined
  ) {
    log?.warn(
      "this port has no TLS: on loopback, the certificate is only for calls to services; add --enable_tls for HTTPS",
      { address: host.addresses[0] },
    );
  }
  const protocols = [
    ...section === undefined
      ? []
      : [behind(new Guard({ ...rules, ...section, isDashboard: false }), { name, ...section })],
    behind(new Guard(rules), { ...who, matches: () => true }),
  ];
  for (const protocol of protocols) {
    for (const one of ops?.around(protocol, tls === undefined ? "http" : "https") ?? [protocol]) {
      host.mount(one);
    }
  }
  if (sockets !== undefined) {
    // These sockets do not come through a door.
    const guard = new Guard({ ...rules, door: undefined });
    const plain: Protocol = {
      name,
      subprotocol: "json",
      text: true,
      matches: (head) => guard.refuse(requestOf(head)) === undefined && sockets.takesSocket(head.path),
      socket: (socket, peer, head) => sockets.socket(socket, peer, head!),
    };
    if (hasTypedSockets) {
      const isTyped = (head: RequestHead): boolean => offersTypedSocket({ get: (name) => head.header(name) });
      host.mount({
        ...plain,
        subprotocol: TYPED_SOCKET,
        matches: (head) => isTyped(head) && plain.matches(head),
      });
    }
    host.mount(plain);
  }
  return {
    url: `${tls === undefined ? "http" : "https"}://${host.addresses[0]}`,
    drain: (signal) => host.drain(signal),
    handOver: (signal, isBrief) => host.handOver?.(signal, isBrief),
    [Symbol.asyncDispose]: () => host[Symbol.asyncDispose](),
  };
}

/** Returns the protocol whose handlers get the requests that a guard lets through. */
function behind(
  guard: Guard,
  { name, matches, fetch, answer, upgrade, door, hasApp, isReady }:
    & Section
    & Pick<GuardOptions, "name" | "door">,
): SiteProtocol {
  const refuse = (request: BareRequest): Response | undefined => {
    const refused = guard.refuse(request);
    const { method } = request;
    const ready = refused && asksForReadiness({ method, path: pathOf(request) }) ? isReady?.() : undefined;
    return ready === undefined ? refused : responseOf(readinessAnswer(method, ready));
  };
  const guarded = (respond: NonNullable<typeof answer>) => async (request: BareRequest, peer: Peer) => {
    const refused = refuse(request);
    const response = refused === undefined ? await respond(request, peer) : answerOf(refused);
    return door === "web" ? response : guard.protectAnswer(response, request);
  };
  return {
    name,
    matches,
    hasApp,
    upgradesOnlySockets: true,
    async fetch(request, peer, connection) {
      const response = refuse(request) ?? await fetch(request, peer, connection);
      return door === "web" ? response : guard.protect(response, request);
    },
    ...(answer && { answer: guarded(answer) }),
    ...(upgrade && { upgrade: guarded(upgrade) }),
  };
}

/**
 * Checks that a server may listen on an address, and returns how it does.
 *
 * @throws {OptionError} As {@link serveGuarded}.
 */
export async function checkListening(
  { options, tlsEnabled: enabled }: Pick<CommandLine, "options" | "tlsEnabled">,
  { name, address, addressFlag: flag = `--${name}_address`, token, authenticates = false }: GuardOptions & {
    readonly address: string;
    readonly addressFlag?: string | undefined;
  },
): Promise<{ readonly hostname: string; readonly port: number; readonly tls: ReturnType<typeof listenTls> }> {
  const { hostname, port } = await checkedOption(() => parseAddress(address, flag), `${flag} 127.0.0.1:8080`);
  const local = isLoopback(hostname);
  const asksForCertificate = options.tls?.clientCa !== undefined && enabled !== false;
  if (enabled === true && options.tls?.cert === undefined) {
    throw new OptionError(
      "--enable_tls needs a certificate and its key",
      "--tls_cert_file cert.pem --tls_key_file key.pem",
    );
  }
  // On loopback a certificate is for the calls that this process makes: browsers would not know it by that name.
  const tls = local && !asksForCertificate && enabled !== true
    ? undefined
    : await checkedOption(() => listenTls(options.tls, { enabled }), "muon help flags");
  if (token !== undefined && token.length < SHORTEST_TOKEN) {
    throw new OptionError(
      `--${name}_token must have at least ${SHORTEST_TOKEN} characters`,
      `--${name}_token $(openssl rand -hex 16)`,
    );
  }
  if (!local && token === undefined && !asksForCertificate && !authenticates) {
    throw new OptionError(
      `Will not listen on ${address} without a token: everyone on that network could use it`,
      `--${name}_token $(openssl rand -hex 16), or client certificates: --tls_client_ca_file`,
    );
  }
  if (!local && tls === undefined && options.insecure !== true) {
    throw new OptionError(
      `Will not listen on ${address} without TLS: everyone on that network could read requests`,
      "--tls_cert_file and --tls_key_file, or --insecure behind a proxy that ends TLS",
    );
  }
  return { hostname, port, tls };
}

function requestOf(head: RequestHead): GuardedRequest {
  const get = (name: string) => head.header(name);
  return { method: head.method, url: `http://${get("host")}${head.path}`, headers: { get } };
}
