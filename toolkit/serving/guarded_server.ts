/**
 * Opens a port behind a {@link Guard}, after checking that the address is safe with the given token and TLS.
 *
 * @module
 */

import { errorReason, originOf, withReason } from "../../runtime/base/model/errors.ts";
import { listenTls } from "../../runtime/service/tls.ts";
import { isLoopback, parseAddress } from "../../runtime/base/system/host_port.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { Peer } from "../../mod.ts";
import { LIMITS, type Limits } from "../../runtime/base/model/policy.ts";
import type {
  BareAnswer,
  BareRequest,
  MessageSocket,
  ProxyAnswer,
  RequestHead,
  WebAnswer,
} from "../../runtime/base/http/host.ts";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import type { SiteProtocol } from "../../runtime/base/http/protocol_router.ts";
import { answerOf } from "../../runtime/base/http/web_messages.ts";
import { OptionError, withOptionErrors } from "../../runtime/config/settings.ts";
import { Guard, type GuardedRequest, type GuardOptions } from "./guard.ts";
import type { ServerMonitoring } from "./ops.ts";
import { checkTokenLength } from "./token_length.ts";
import { pathOf } from "../../web/rest/entry_checks.ts";
import { isReadinessProbe, readinessResponse } from "../../web/rest/readiness_probe.ts";
import { responseOf } from "../../runtime/base/http/response.ts";

/** A server behind a {@link Guard}. Disposing it closes the port. */
export interface GuardedServer extends AsyncDisposable {
  /** The server's URL, such as `http://127.0.0.1:8082`. */
  readonly url: string;
  /** Stops accepting connections. Resolves when the existing ones are closed, or when the signal is aborted. */
  drain(signal: AbortSignal): Promise<void>;
  /** Lets clients move to the server that replaces this one, without losing a request. Call it before draining. */
  handOver?(signal: AbortSignal, isBrief?: boolean): Promise<void> | undefined;
}

/** The handlers of the requests that a guard lets through. */
export interface GuardedHandlers extends Pick<SiteProtocol, "hasApp" | "native"> {
  /** Responds to a request. */
  readonly fetch: NonNullable<SiteProtocol["fetch"]>;
  /** Responds like `fetch`, but without creating a web `Request`, which is cheaper on Node. */
  readonly answer?: NonNullable<SiteProtocol["answer"]>;
  /** Handles the WebSocket upgrades that the option `sockets` does not handle. */
  readonly upgrade?: (request: BareRequest, peer: Peer) => ProxyAnswer | Promise<ProxyAnswer>;
  /**
   * Returns the readiness to report for a `/readyz` request that the guard has refused, because a load balancer may use
   * any host name. If it returns `undefined`, the request stays refused.
   */
  readonly isReady?: () => boolean | undefined;
  /** Called for each request that the guard has responded to, and that therefore reaches no handler. */
  readonly onRefusal?: (request: BareRequest, response: Response) => void;
}

/**
 * A group of a server's paths that has its own handlers, allowed origins and content types, and may have its own token. The server's host names still apply.
 */
export interface ServerSection
  extends GuardedHandlers, Pick<GuardOptions, "origins" | "types" | "preflights" | "token"> {
  /** Whether a request belongs to this section. */
  readonly matches: (head: RequestHead) => boolean;
}

/**
 * Listens on an address, and passes the requests that a {@link Guard} accepts to the handlers.
 *
 * @param line Provides the platform, the TLS flags and the log.
 * @param options `address` is the `host:port` to listen on.
 * @throws {OptionError} If other machines could reach the server, and it lacks TLS or has neither a token nor client
 *   certificates.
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
  { address, addressFlag, sockets, section, ops, limits = LIMITS, ...serverOptions }:
    & GuardOptions
    & GuardedHandlers
    & {
      readonly address: string;
      /** The flag that sets the address, to name in error messages. @default {`--NAME_address`} */
      readonly addressFlag?: string;
      /** Limits for connections, and for the time that a request takes to arrive. @default {LIMITS} */
      readonly limits?: Limits;
      /** Adds the paths for operators, such as `/healthz`, which need no token. Also counts the requests. */
      readonly ops?: ServerMonitoring;
      /** A group of paths that is served with different rules. */
      readonly section?: ServerSection | undefined;
      /** Handles WebSockets that carry text messages. */
      readonly sockets?: {
        takesSocket(path: string): boolean;
        socket(socket: MessageSocket, peer: Peer, head: RequestHead): void;
      };
    },
): Promise<GuardedServer> {
  const { name, hosts = [] } = serverOptions;
  const { system: { platform }, log } = line;
  const { hostname, port, tls } = await checkListening(line, { ...serverOptions, address, addressFlag });
  const isLocal = isLoopback(hostname);
  const guardOptions = {
    ...serverOptions,
    local: isLocal,
    hosts: isLocal ? hosts : [platform.hostname, ...hosts],
  };
  const acceptsUpgrades = (serverOptions.upgrade ?? section?.upgrade) !== undefined;
  const { maxMessage } = limits;
  const hostOptions: SiteHostOptions = {
    native: serverOptions.native,
    hostname,
    port,
    upgrades: acceptsUpgrades,
    exposed: true,
    limits,
    maxMessage,
    ...(log && {
      report(message: string, error: unknown) {
        if (!originOf(error).isLogged) log.error(message, { error });
      },
    }),
    ...(tls === undefined ? {} : { tls }),
  };
  const host = await platform.serve(hostOptions)
    .catch(
      (cause) => {
        if (!(cause instanceof StartError)) throw cause;
        const error = new StartError(
          cause.message.replaceAll("--server_address", addressFlag ?? `--${name}_address`),
          { cause },
        );
        throw withReason(error, errorReason(cause));
      },
    );
  // Warn only if the server has flags. A server without an authentication flag, such as those of `muon dev`, has no TLS
  // flags either.
  const hasFlags = serverOptions.authFlag !== null;
  if (
    hasFlags && tls === undefined && line.options.tls?.cert !== undefined && line.tlsEnabled === undefined
  ) {
    log?.warn(
      "this port has no TLS: on loopback, the certificate is only for calls to services; add --enable_tls for HTTPS",
      { address: host.addresses[0] },
    );
  }
  const protocols = [
    ...section === undefined ? [] : [
      guardedProtocol(new Guard({ ...guardOptions, ...section, isDashboard: false }), { name, ...section }),
    ],
    guardedProtocol(new Guard(guardOptions), { ...serverOptions, matches: () => true }),
  ];
  for (const protocol of protocols) {
    for (
      const mountedProtocol of ops?.wrapProtocol(protocol, tls === undefined ? "http" : "https") ?? [protocol]
    ) {
      host.mount(mountedProtocol);
    }
  }
  if (sockets !== undefined) {
    // Unset `door`, so that the guard checks origins itself. These sockets bypass the handler that would otherwise
    // check them.
    const guard = new Guard({ ...guardOptions, door: undefined });
    host.mount({
      name,
      subprotocol: "json",
      text: true,
      matches: (head) => guard.refuse(requestOf(head)) === undefined && sockets.takesSocket(head.path),
      socket: (socket, peer, head) => sockets.socket(socket, peer, head!),
    });
  }
  return {
    url: `${tls === undefined ? "http" : "https"}://${host.addresses[0]}`,
    drain: (signal) => host.drain(signal),
    handOver: (signal, isBrief) => host.handOver?.(signal, isBrief),
    [Symbol.asyncDispose]: () => host[Symbol.asyncDispose](),
  };
}

/** Returns a protocol that passes only the requests that the guard accepts to the handlers. */
function guardedProtocol(
  guard: Guard,
  { name, matches, fetch, answer, upgrade, door, hasApp, isReady, onRefusal }:
    & ServerSection
    & Pick<GuardOptions, "name" | "door">,
): SiteProtocol {
  const refusalOf = (request: BareRequest): Response | undefined => {
    const refusalResponse = guard.refuse(request);
    const { method } = request;
    const isProbeReady = refusalResponse && isReadinessProbe({ method, path: pathOf(request) })
      ? isReady?.()
      : undefined;
    if (isProbeReady !== undefined) return responseOf(readinessResponse(method, isProbeReady));
    if (refusalResponse !== undefined) onRefusal?.(request, refusalResponse);
    return refusalResponse;
  };
  const withGuard =
    <A extends BareAnswer | WebAnswer>(respond: (request: BareRequest, peer: Peer) => A | Promise<A>) =>
    async (request: BareRequest, peer: Peer): Promise<A | BareAnswer> => {
      const refusalResponse = refusalOf(request);
      const response = refusalResponse === undefined
        ? await respond(request, peer)
        : answerOf(refusalResponse);
      return door === "web" ? response : guard.protectAnswer(answerOf(response), request);
    };
  return {
    name,
    matches,
    hasApp,
    upgradesOnlySockets: true,
    async fetch(request, peer, connection) {
      const response = refusalOf(request) ?? await fetch(request, peer, connection);
      return door === "web" ? response : guard.protect(response, request);
    },
    ...(answer && { answer: withGuard(answer) }),
    ...(upgrade && { upgrade: withGuard(upgrade) }),
  };
}

/**
 * Checks that a server may safely listen on an address, and returns the host name, port and TLS options to use.
 *
 * @throws {OptionError} As {@link serveGuarded}.
 */
export async function checkListening(
  { system, options, tlsEnabled: enabled }: Pick<CommandLine, "system" | "options" | "tlsEnabled">,
  { name, address, addressFlag: flag = `--${name}_address`, token, authenticates = false }: GuardOptions & {
    readonly address: string;
    readonly addressFlag?: string | undefined;
  },
): Promise<{ readonly hostname: string; readonly port: number; readonly tls: ReturnType<typeof listenTls> }> {
  const { hostname, port } = await withOptionErrors(
    () => parseAddress(address, flag),
    `${flag} 127.0.0.1:8080`,
  );
  const isLocal = isLoopback(hostname);
  const asksForCertificate = options.tls?.clientCa !== undefined && enabled !== false;
  if (enabled === true && options.tls?.cert === undefined) {
    throw new OptionError(
      "--enable_tls needs a certificate and its key",
      "--tls_cert_file cert.pem --tls_key_file key.pem",
    );
  }
  // On loopback, serve no TLS unless it is requested. There the certificate is meant for this process's outgoing calls,
  // and browsers would not accept it for the loopback name.
  const tls = isLocal && !asksForCertificate && enabled !== true
    ? undefined
    : await withOptionErrors(() => listenTls(options.tls, { enabled }), "muon help flags");
  checkTokenLength({ system }, `${name}_token`, token);
  if (!isLocal && token === undefined && !asksForCertificate && !authenticates) {
    throw new OptionError(
      `Will not listen on ${address} without a token: everyone on that network could use it`,
      `--${name}_token $(openssl rand -hex 16), or client certificates: --tls_client_ca_file`,
    );
  }
  if (!isLocal && tls === undefined && options.insecure !== true) {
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
