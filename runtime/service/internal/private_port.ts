/**
 * Keeps a service's own port private. On a wildcard address, that port also listens on a machine's public address,
 * where it would serve every method to the internet.
 *
 * @module
 */

import type { ServiceOptions } from "../../config/options.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { BareAnswer, HttpStream, Peer, Protocol, TlsOptions } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/logger.ts";
import { ipOf } from "../../base/http/peer_address.ts";
import type { System } from "../../base/system/platform.ts";
import { isUnrouted, networkOf } from "../../base/system/private_network.ts";
import type { AdvisingProtocol } from "../../base/http/protocol_router.ts";
import { pathOfUrl, withoutQuery } from "../../base/http/request_path.ts";
import { responseOf } from "../../base/http/response.ts";

/** How long the machine's own networks are remembered, in ms. An interface may get its address after the start. */
const NETWORKS_TTL = 5_000;
const POLICY_VIOLATION = 1008;
const PROBE_PATHS: readonly string[] = ["/healthz", "/readyz"];
/** The protocols that may respond to a probe: muon's own endpoints, and the program's routes that replace them. */
const PROBE_PROTOCOLS: readonly string[] = ["ops", "routes"];
const GRPC_PROBE_PATH = "/grpc.health.v1.Health/Check";

const REFUSAL_TEXT = "this port serves only its private network: the service's log says more";
const REFUSAL_WARNING =
  "a caller with a public address was refused. To serve such callers, use client certificates, " +
  "name the machine's address in --server_address, or set --allow_public_peers";
const GRPC_REFUSAL = Object.entries({
  ":status": "200",
  "content-type": "application/grpc",
  "grpc-status": "7",
  "grpc-message": REFUSAL_TEXT,
}).map(([name, value]) => ({ name, value }));

/** How a service's own port listens. */
export interface OwnPort {
  /** The address that the port is bound to. */
  readonly hostname: string;
  /** Its certificates; `undefined` without TLS. */
  readonly tls: TlsOptions | undefined;
  /** The options of the service. */
  readonly options: Pick<ServiceOptions, "allowPublicPeers">;
  /** Provides the machine's addresses, and the time for which they are remembered. */
  readonly system: Pick<System, "clock" | "platform">;
  /** Gets the first refusal. */
  readonly log: Logger;
}

/**
 * Returns the protocols to mount on a service's own port. On a wildcard address and without client certificates, they
 * serve only probes, and peers of a private network.
 */
export function forPrivatePeers(protocols: readonly Protocol[], port: OwnPort): readonly Protocol[] {
  const isWildcard = /^(?:::ffff:)?[0.:]+$/i.test(port.hostname);
  if (!isWildcard || port.tls?.clientCa !== undefined || port.options.allowPublicPeers) return protocols;
  const admits = createPeerCheck(port);
  return protocols.map((protocol) => guarded(protocol, admits));
}

/** Returns a function that says whether a peer is served. It logs only the first refusal, because anybody can call. */
function createPeerCheck({ system: { clock, platform }, log }: OwnPort): (peer: Peer) => boolean {
  let ownNetworks: readonly string[] | undefined;
  let readAt = -Infinity;
  let hasWarned = false;
  // For IPv4, this is only the machine's own address, from which its other processes call if it has no private one.
  const isInOwnNetwork = (ip: string): boolean => {
    if (clock.now() - readAt >= NETWORKS_TTL) {
      readAt = clock.now();
      try {
        ownNetworks = platform.interfaceAddresses!().map(networkOf);
      } catch {
        // Keep the networks that were known. Without any, only the addresses that the internet does not route are served.
      }
    }
    return ownNetworks?.includes(networkOf(ip)) === true;
  };
  return (peer) => {
    const ip = ipOf(peer).replace(/^::ffff:/, "");
    if (isUnrouted(ip) || isInOwnNetwork(ip)) return true;
    if (!hasWarned) log.warn(REFUSAL_WARNING, { peer: ip });
    hasWarned = true;
    return false;
  };
}

function guarded(
  protocol: Protocol & AdvisingProtocol,
  admits: (peer: Peer) => boolean,
): Protocol & AdvisingProtocol {
  const { name, subprotocol, text, notFoundHint } = protocol;
  const isProbe = ({ url }: { readonly url: string }): boolean =>
    PROBE_PROTOCOLS.includes(name) && PROBE_PATHS.includes(withoutQuery(pathOfUrl(url)));
  return {
    name,
    ...subprotocol !== undefined && { subprotocol },
    ...text && { text },
    ...notFoundHint && { notFoundHint },
    matches: (head) => protocol.matches(head),
    ...protocol.fetch && {
      fetch: (request, peer) =>
        isProbe(request) || admits(peer) ? protocol.fetch!(request, peer) : responseOf(refusal()),
    },
    ...protocol.answer && {
      answer: (request, peer) =>
        isProbe(request) || admits(peer) ? protocol.answer!(request, peer) : refusal(),
    },
    ...protocol.socket && {
      socket: (socket, peer, head) =>
        admits(peer) ? protocol.socket!(socket, peer, head) : socket.close(POLICY_VIOLATION, REFUSAL_TEXT),
    },
    ...protocol.stream && {
      stream: (stream, peer) =>
        isGrpcProbe(stream) || admits(peer)
          ? protocol.stream!(stream, peer)
          : void stream.writeHeaders(GRPC_REFUSAL, true),
    },
  };
}

function refusal(): BareAnswer {
  const error = new MuonError("permission_denied", REFUSAL_TEXT, { id: "muon.host" });
  return { status: 403, headers: { "content-type": "application/json" }, body: JSON.stringify(error) };
}

function isGrpcProbe({ headers }: HttpStream): boolean {
  return headers.find(({ name }) => name === ":path")?.value === GRPC_PROBE_PATH;
}
