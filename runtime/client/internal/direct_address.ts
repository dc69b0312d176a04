/**
 * The call option `address`: calls a node directly, without the registry.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { isHostPort } from "../../base/system/host_port.ts";
import { redactCredentials } from "../../base/log/redact.ts";
import { AUTHORITY, UNLISTED } from "../../base/model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";
import type { Pick } from "../../selector/selector.ts";

/** Key in the metadata of a node that a call has named by its address. */
export const DIRECT = "muon.direct";

/** Transports and default ports of web schemes. Any other scheme is the name of a transport, for example `mucp://`. */
const SCHEMES: Readonly<
  Record<string, { transport: string; port: number; secure?: boolean; protocol?: string }>
> = {
  http: { transport: "http", port: 80 },
  https: { transport: "http", port: 443, secure: true },
  grpcs: { transport: "grpc", port: 443, secure: true },
  "grpc-web": { transport: "http", port: 80, protocol: "grpc-web" },
  "grpc-webs": { transport: "http", port: 443, secure: true, protocol: "grpc-web" },
  ws: { transport: "ws", port: 80 },
  wss: { transport: "ws", port: 443, secure: true },
};

/** The transports that can send another name than the address that they dial. */
const WITH_AUTHORITY: ReadonlySet<string> = new Set(["muon.v1", "ws", "http", "grpc"]);

/** Begins an address whose calls are balanced over all IP addresses of its name. */
const BALANCED = /^dns\+(?=[\w-]+:\/\/)/i;

/** Whether the calls to an address are balanced over all IP addresses of its name. */
export function isBalanced(address: string): boolean {
  return BALANCED.test(address);
}

/** Returns the scheme of an address in lower case and without `dns+`, or `undefined` if it has none. */
function schemeOf(address: string): string | undefined {
  const end = address.indexOf("://");
  return end < 0 ? undefined : address.slice(isBalanced(address) ? "dns+".length : 0, end).toLowerCase();
}

/** Returns the transport for the scheme of an address, or `undefined` if it has no scheme. */
export function transportOfAddress(address: string | undefined): string | undefined {
  const scheme = address === undefined ? undefined : schemeOf(address);
  return scheme === undefined ? undefined : SCHEMES[scheme]?.transport ?? scheme;
}

/** Returns an address without its scheme. */
export function withoutScheme(address: string): string {
  return schemeOf(address) === undefined ? address : address.slice(address.indexOf("://") + 3);
}

/**
 * Returns a pick for an address that the caller passed, without the registry. The node is assumed to support the
 * transport that the caller or the scheme names, or else muon.v1.
 *
 * @param given `host:port`, `https://host`, `wss://host:port`, or another `<transport>://host:port`.
 * @param transport The call option `transport`.
 * @param authority The call option `authority`.
 * @throws {MuonError} `invalid_argument` if the address has another form, or its transport cannot do what is asked.
 *
 * @example
 * ```ts
 * pickOfAddress("https://greeter.example.com").candidate.node.address; // "greeter.example.com:443"
 * ```
 */
export function pickOfAddress(given: string, transport?: string, authority?: string): Pick {
  const scheme = schemeOf(given);
  const known = scheme === undefined ? undefined : SCHEMES[scheme];
  let address = withoutScheme(given);
  if (known !== undefined) {
    address = address.replace(/\/$/, "");
    if (!/:\d+$/.test(address)) address += `:${known.port}`;
  }
  if (!isHostPort(address) && scheme !== "memory") {
    const advice = scheme === "dns"
      ? "; for all addresses of a name, write dns+grpc://host:port or dns+grpcs://host:port"
      : /^dns\+/i.test(given)
      ? "; after dns+ come a scheme, a host and a port, as in dns+grpc://payments:50051"
      : known !== undefined && /^[^/?#@]+[/?#]/.test(address)
      ? "; leave out the path, endpoints are found by their names"
      : "";
    throw invalid(
      `Address must be host:port, or a URL as https://greeter.example.com: current value is ${
        JSON.stringify(redactCredentials(given))
      }${advice}`,
    );
  }
  const muon = transport ?? transportOfAddress(given) ?? "muon.v1";
  if (!WITH_AUTHORITY.has(muon) && (authority !== undefined || isBalanced(given))) {
    const what = authority === undefined ? "An address with dns+" : 'The option "authority"';
    throw invalid(`${what} needs the transport grpc, http or ws: current value is "${muon}"`);
  }
  const node: Node = {
    id: given,
    address,
    metadata: {
      muon,
      [DIRECT]: "true",
      ...(authority === undefined ? {} : { [AUTHORITY]: authority }),
      ...(known?.secure === true ? { secure: "true" } : {}),
      ...(known?.protocol === undefined ? {} : { protocol: known.protocol }),
    },
  };
  const metadata = { [UNLISTED]: "true" };
  const service: ServiceRecord = { name: "", version: "", metadata, endpoints: [], nodes: [node] };
  return { candidate: { node, service, inflight: 0, latency: 0, ejectedUntil: 0 }, done() {} };
}

function invalid(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: "muon.client", notProcessed: true });
}
