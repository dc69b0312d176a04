/**
 * The `http` transport: calls as `POST /<service>.<Handler>/<Method>` on the shared port, with Connect and
 * gRPC-Web.
 * Source: {@link https://connectrpc.com/docs/protocol | Connect protocol reference}.
 *
 * @module
 */

import { fetchOf, separateFetchOf } from "../../base/http/fetch.ts";
import { authorityOf } from "../../base/system/host_port.ts";
import type { DialTlsOptions, System } from "../../base/system/platform.ts";
import { type Limits, limitsOf } from "../../base/model/policy.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { authorityUrlOf, tlsFor } from "../internal/node_tls.ts";
import { extraRoom, RequestRoom, SHARED_REQUESTS } from "../internal/open_requests.ts";
import type { DialOptions, Transport } from "../transport.ts";
import { HttpConnection } from "./connection.ts";
import { unprocessed } from "./errors.ts";
import { HttpServer } from "./server.ts";
import { GRPC_WEB } from "./stream_protocol.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";

/** Name of the protocol in a node's record. */
const NAME = "connect";

/** Content types that are accepted by default. */
export const CONTENT_TYPES: readonly string[] = [
  "application/cbor",
  "application/json",
  "application/octet-stream",
  "application/protobuf",
];

/** Options of {@link createHttpTransport}. */
export interface HttpOptions {
  /** Clock and runtime. */
  readonly system: Pick<System, "clock" | "platform">;
  /** Limits of this process. `maxStreams` has no effect, because HTTP calls share no connection. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
  /**
   * Content types that are accepted. Requests with others get HTTP 415 before their input is read.
   *
   * @default {["application/cbor", "application/json", "application/octet-stream", "application/protobuf"]}
   */
  readonly contentTypes?: readonly string[];
  /**
   * Origins whose pages may call from a browser, such as `https://app.example`. `*` allows all, without cookies. Pages
   * that this process serves itself are always allowed. Others get HTTP 403.
   *
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /** `host:port` under which others reach this process. Pages from there are its own. @default {none} */
  readonly advertised?: () => string | undefined;
  /**
   * TLS options for nodes whose record says `secure`, if the runtime's fetch supports them.
   *
   * @default {the system's authorities}
   */
  readonly tls?: DialTlsOptions | undefined;
  /** Replaces the runtime's `fetch`. `tls` has no effect on it. @default {the runtime's} */
  readonly fetch?: typeof globalThis.fetch;
}

/**
 * Creates a transport over HTTP requests.
 *
 * @example
 * ```ts
 * const transport = createHttpTransport({ system });
 * host.mount(transport.protocol!((call) => call.reply(call.body!)));
 * // curl -H 'content-type: application/json' -d '{}' http://127.0.0.1:8080/echo.Echo/Echo
 * const connection = await transport.dial({ id: "echo-1", address: host.addresses[0]!, metadata: { muon: "connect" } });
 * ```
 */
export function createHttpTransport(options: HttpOptions): Transport {
  checkOptionNames(options, {
    names: ["system", "limits", "contentTypes", "cors", "advertised", "tls", "fetch"],
    of: "createHttpTransport",
    takesMore: true,
  });
  const { clock, platform } = options.system;
  const limits = limitsOf(options.limits);
  // If the connection is lost before the response, Deno's fetch sends the request again, whatever its method. It cannot
  // do so if the body is a stream.
  const resends = options.fetch === undefined && platform.runtime === "deno";
  const separates = options.fetch === undefined && platform.separateFetchWith !== undefined;
  const dropIdleConnections = (url: string): void => platform.dropIdleConnections?.(url);
  const shared = new RequestRoom(separates ? SHARED_REQUESTS : Infinity);
  return {
    name: "http",
    speaks: (node) => (node.metadata.muon ?? "").split(",").some((name) => name.trim() === NAME),
    dialsFreely: options.fetch === undefined,
    async dial(node, { signal, headers: more, extra } = {}) {
      const host = authorityUrlOf(node)?.host;
      // A standard `fetch` drops the header silently.
      if (host !== undefined && (options.fetch !== undefined || platform.fetchWith === undefined)) {
        const detail =
          `The fetch of this client cannot send the Host ${host} to another address: call ${host} itself`;
        throw unprocessed("unimplemented", detail);
      }
      const headers: DialOptions["headers"] = host === undefined
        ? more
        : async (request) => ({ ...await more?.(request), host });
      const scheme = node.metadata.secure === "true" ? "https" : "http";
      const tls = tlsFor(node, options.tls);
      const own = separates && extra !== undefined ? extraRoom(extra) : undefined;
      const fetch = own === undefined
        ? options.fetch ?? fetchOf(platform, tls)
        : separateFetchOf(platform, tls, own.sockets);
      const context = {
        room: own?.room ?? shared,
        fetch: headers === undefined ? fetch : withHeaders(fetch, headers),
        clock,
        limits,
        resends,
        dropIdleConnections: options.fetch === undefined ? dropIdleConnections : undefined,
      };
      const server = { peer: { address: node.address }, base: `${scheme}://${authorityOf(node)}` };
      return node.metadata.protocol === "grpc-web"
        ? new HttpConnection(context, { ...server, protocol: GRPC_WEB })
        : await HttpConnection.dial(context, { ...server, hasSidecar: "sidecar" in node.metadata, signal });
    },
    protocol: (accept) =>
      new HttpServer({
        clock,
        accept,
        limits,
        contentTypes: options.contentTypes ?? CONTENT_TYPES,
        origins: options.cors ?? [],
        advertised: options.advertised,
        notFoundHint: "; the path of a method is /SERVICE.Handler/Method, as in POST /greeter.Greeter/Hello",
      }),
  };
}

function withHeaders(
  fetch: typeof globalThis.fetch,
  more: NonNullable<DialOptions["headers"]>,
): typeof globalThis.fetch {
  return async (url, init) => {
    const headers = {
      ...Object.fromEntries(new Headers(init?.headers)),
      ...await more({ ...init, url: String(url) }),
    };
    return await fetch(url, { ...init, headers });
  };
}

/** The plugin for `--transport http`. */
export default /* @__PURE__ */ definePlugin({
  kind: "transport",
  name: "http",
  takesAddress: false,
  create: ({ system, limits, tls, advertised, codecs }) =>
    createHttpTransport({
      system,
      limits,
      tls,
      cors: advertised.cors,
      advertised: () => advertised.address(),
      contentTypes: [...CONTENT_TYPES, ...codecs.map(({ contentType }) => contentType)],
    }),
}) as Plugin<"transport", Record<never, never>>;
