/**
 * The `grpc` transport: gRPC over HTTP/2 on the shared port. Its client and its server are loaded when they are first
 * used, so a process without gRPC calls loads only this file.
 * Source: {@link https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md | gRPC over HTTP2}.
 *
 * @module
 */

import { type Limits, limitsOf } from "../../runtime/base/model/policy.ts";
import type { Node } from "../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../runtime/plugin/plugin.ts";
import { clockInContext } from "../../runtime/base/system/async_context.ts";
import type { ConnectionTimes } from "../../runtime/base/http/connection_times.ts";
import type { HttpStream, Peer, RequestHead } from "../../runtime/base/http/host.ts";
import type { DialTlsOptions, System } from "../../runtime/base/system/platform.ts";
import { TimerWheel } from "../../runtime/base/util/timer_wheel.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { speaksOf } from "../../runtime/transport/driver.ts";
import type { ServedProtocol, Transport } from "../../runtime/transport/transport.ts";
import type { GrpcContext } from "./context.ts";
import type { GrpcServer } from "./internal/server.ts";
import { loadOnce } from "../../runtime/base/util/async.ts";

/** Name of the transport, and of the protocol in a node's record. */
const TRANSPORT_NAME = "grpc";
const CONTENT_TYPE = /^application\/grpc(?:$|[+; ])/i;

// Cache the imports, because a repeated `import()` takes real time, which a simulation does not wait for.
const loadClient = loadOnce(() => import("./dial.ts"));
const loadServer = loadOnce(() => import("./internal/server.ts"));

/** Options of {@link createGrpcTransport}. */
export interface GrpcOptions {
  /** Clock, sockets, and random source for ids. */
  readonly system: Pick<System, "clock" | "platform" | "entropy">;
  /** Limits of this process. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
  /**
   * Keepalive settings for outgoing connections. Those for incoming connections are options of the host.
   * @default {none is set}
   */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** TLS options for nodes whose record says `secure`. @default {the system's certificate authorities} */
  readonly tls?: DialTlsOptions | undefined;
}

/**
 * Creates a transport for calls to and from any gRPC implementation.
 *
 * @example
 * ```ts
 * const transport = createGrpcTransport({ system });
 * const host = await system.platform.serve({ http2: true });
 * host.mount(transport.protocol!((call) => call.reply(call.body!)));
 * const connection = await transport.dial({ id: "echo-1", address: host.addresses[0]!, metadata: { muon: "grpc" } });
 * ```
 */
export function createGrpcTransport(options: GrpcOptions): Transport {
  checkOptionNames(options, {
    names: ["system", "limits", "connectionTimes", "tls"],
    of: "createGrpcTransport",
    takesMore: true,
  });
  const { system, limits: givenLimits, connectionTimes, tls } = options;
  const { platform, entropy } = system;
  const clock = clockInContext(system);
  const limits = limitsOf(givenLimits);
  let sharedContext: GrpcContext | undefined;
  const context = () =>
    sharedContext ??= {
      clock,
      platform,
      entropy,
      limits,
      connectionTimes,
      slowerPings: new Map(),
      tls,
      wheel: new TimerWheel(clock),
    };
  return {
    name: TRANSPORT_NAME,
    speaks: acceptsGrpc,
    dialsFreely: true,
    dial: async (node, options = {}) => (await loadClient()).dialGrpc(node, context(), options),
    protocol: (accept) =>
      new GrpcProtocol(async () => new (await loadServer()).GrpcServer(context(), accept)),
  };
}

/**
 * Whether a node accepts this transport. Go Micro's nodes say `protocol=grpc` for its gRPC server, and `transport=grpc`
 * for its gRPC transport.
 */
function acceptsGrpc(node: Node): boolean {
  const { muon, protocol, transport } = node.metadata;
  return muon === undefined
    ? protocol === TRANSPORT_NAME || transport === TRANSPORT_NAME
    : speaksOf(node, TRANSPORT_NAME);
}

class GrpcProtocol implements ServedProtocol {
  readonly name = TRANSPORT_NAME;
  readonly #loadServer: () => Promise<GrpcServer>;
  #serverPromise: Promise<GrpcServer> | undefined;
  #server: GrpcServer | undefined;
  #drainSignal: AbortSignal | undefined;

  constructor(load: () => Promise<GrpcServer>) {
    this.#loadServer = loadOnce(load);
  }

  matches(head: RequestHead): boolean {
    // Exclude the path "/", where Go Micro uses the same content types for mucp.
    return head.path !== "/" && CONTENT_TYPE.test(head.header("content-type") ?? "");
  }

  stream(stream: HttpStream, peer: Peer): Promise<void> | undefined {
    if (this.#server !== undefined) return void this.#server.serve(stream, peer);
    const drainSignal = this.#drainSignal;
    return (this.#serverPromise = this.#loadServer()).then((server) => {
      this.#server = server;
      if (drainSignal !== undefined) void server.drain(drainSignal);
      if (!stream.closed) server.serve(stream, peer);
    });
  }

  /**
   * Responds with an error to a gRPC request that cannot be served. Only such requests reach this method. gRPC clients
   * show the message to the user.
   */
  fetch(request: Request): Response {
    request.body?.cancel().catch(() => {});
    return new Response(null, {
      headers: {
        "content-type": "application/grpc",
        "grpc-status": "12",
        "grpc-message": "gRPC is off, or the request is not HTTP/2: start the service with --enable_grpc",
      },
    });
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#drainSignal = signal;
    await (await this.#serverPromise?.catch((): undefined => undefined))?.drain(signal);
  }
}

/** The plugin for `--transport grpc`. */
export default definePlugin({
  kind: "transport",
  name: TRANSPORT_NAME,
  takesAddress: false,
  async create({ system, limits, connectionTimes, tls, chosen }) {
    if (chosen) await Promise.all([loadClient(), loadServer()]);
    return createGrpcTransport({ system, limits, connectionTimes, tls });
  },
}) as Plugin<"transport", Record<never, never>>;
