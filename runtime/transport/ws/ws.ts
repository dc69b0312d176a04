/**
 * The `ws` transport: muon.v1 over WebSockets, on the shared port.
 *
 * @module
 */

import { Cors } from "../../base/http/cors.ts";
import type { RequestHead } from "../../base/http/host.ts";
import { authorityOf } from "../../base/system/host_port.ts";
import { asksForSocket } from "../../base/http/protocol_router.ts";
import type { DialTlsOptions } from "../../base/system/platform.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { SLACK } from "../muon_v1/limits.ts";
import { ConnectionFactory, type MuonOptions, ServerConnections } from "../muon_v1/connections.ts";
import { authorityUrlOf, tlsFor } from "../internal/node_tls.ts";
import type { ServedProtocol, Transport } from "../transport.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";

/** Name of the protocol in a node's record, and subprotocol of the WebSocket. */
const NAME = "muon.v1";
/** The limit for a WebSocket message is never smaller than this, in bytes. */
const MESSAGE = 1_048_576;

/** Options of {@link createWsTransport}. */
export interface WsOptions extends MuonOptions {
  /** Headers of the upgrade request, for proxies. @default {{}} */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * Origins whose pages may connect, such as `https://app.example`; `*` allows all. Pages that this process serves
   * itself are always allowed. For others, the path looks as if it were not served.
   *
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /** `host:port` under which others reach this process. Pages from there are its own. @default {none} */
  readonly advertised?: () => string | undefined;
  /** TLS options for nodes whose record says `secure`. @default {the system's authorities} */
  readonly tls?: DialTlsOptions | undefined;
}

/**
 * Creates a transport over WebSockets.
 *
 * @throws {RangeError} If a limit is out of range. The error names it.
 *
 * @example
 * ```ts
 * const transport = createWsTransport({ system });
 * host.mount(transport.protocol!((call) => call.reply(call.body!)));
 * const node = { id: "echo-1", address: host.addresses[0]!, metadata: { muon: "muon.v1" } };
 * const connection = await transport.dial(node);
 * ```
 */
export function createWsTransport(options: WsOptions): Transport {
  checkOptionNames(options, {
    names: [
      "limits",
      "wire",
      "connectionTimes",
      "node",
      "agent",
      "onConnection",
      "headers",
      "cors",
      "advertised",
      "tls",
      "system",
    ],
    of: "createWsTransport",
    takesMore: true,
  });
  const { system, tls } = options;
  const maker = new ConnectionFactory(options);
  const { fragment, maxMetadata, batchBytes } = maker.options;
  const maxMessage = Math.max(MESSAGE, 2 * (batchBytes + fragment + maxMetadata + SLACK));
  return {
    name: "ws",
    speaks: (node) => (node.metadata.muon ?? "").split(",").some((name) => name.trim() === NAME),
    async dial(node, { signal, accept, extra, headers: more } = {}) {
      let headers = more === undefined ? options.headers : { ...options.headers, ...await more() };
      const host = authorityUrlOf(node)?.host;
      if (host !== undefined) headers = { ...headers, host };
      const scheme = node.metadata.secure === "true" ? "wss" : "ws";
      const socket = await system.platform.dialWebSocket(`${scheme}://${authorityOf(node)}/`, {
        protocol: NAME,
        maxMessage,
        signal,
        tls: tlsFor(node, tls),
        ...(headers === undefined ? {} : { headers }),
      });
      return maker.dialled(socket, { peer: { address: node.address }, accept, extra });
    },
    dialsFreely: true,
    knock: system.platform.dialSocket && (async (node, signal) => {
      const socket = await system.platform.dialSocket!(authorityOf(node), { tls: undefined, signal });
      socket.terminate();
    }),
    protocol: (accept) =>
      serve(new ServerConnections(maker, { accept, onConnection: options.onConnection }), {
        cors: new Cors({
          origins: options.cors ?? [],
          advertised: options.advertised,
          routesByHost: options.system.platform.routesByHost,
        }),
        maxMessage,
      }),
  };
}

function serve(
  connections: ServerConnections,
  { cors, maxMessage }: { readonly cors: Cors; readonly maxMessage: number },
): ServedProtocol {
  return {
    name: NAME,
    subprotocol: NAME,
    maxMessage,
    // Ignore cookies: browsers send them with every WebSocket, and nothing here reads them.
    matches: (head) =>
      isMuon(head) &&
      cors.allows(head.header("origin"), { get: (name) => name === "cookie" ? null : head.header(name) }),
    socket: (socket, peer) => connections.add(socket, peer),
    drain: (signal) => connections.drain(signal),
  };
}

/** Whether a request asks for a WebSocket at muon's path. The host checks the subprotocol. */
function isMuon(head: RequestHead): boolean {
  if (head.method !== "GET" || !asksForSocket(head)) return false;
  const path = head.path.split("?", 1)[0];
  return path === "/" || path === "/muon";
}

/** The plugin for `--transport ws`. */
export default definePlugin({
  kind: "transport",
  name: "ws",
  takesAddress: false,
  create: ({ system, limits, connectionTimes, tls, advertised }) =>
    createWsTransport({
      system,
      limits,
      connectionTimes,
      tls,
      cors: advertised.cors,
      advertised: () => advertised.address(),
    }),
}) as Plugin<"transport", Record<never, never>>;
