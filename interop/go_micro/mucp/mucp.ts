/**
 * The `mucp` transport: Go Micro's own transport, with calls as HTTP requests.
 * Source: go-micro v5 `transport/http_*.go`, `client/rpc_client.go`, `server/rpc_server.go`.
 *
 * @module
 */

import { clockInContext } from "../../../runtime/base/system/async_context.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { fetchOf, separateFetchOf } from "../../../runtime/base/http/fetch.ts";
import { authorityOf } from "../../../runtime/base/system/host_port.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { type Limits, limitsOf } from "../../../runtime/base/model/policy.ts";
import type { Node } from "../../../runtime/base/model/record/record.ts";
import { TimerWheel } from "../../../runtime/base/util/timer_wheel.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import type { Transport } from "../../../runtime/transport/transport.ts";
import { extraRoom, RequestRoom, SHARED_REQUESTS, tlsFor } from "../../../runtime/transport/driver.ts";
import { LazyProtocol } from "./lazy_protocol.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { isPlainJsonPost, isServedByMucp } from "./request_match.ts";

/** Name of the protocol in a node's record. */
const NAME = "mucp";

/** Options of {@link createMucpTransport}. */
export interface MucpOptions {
  /** Clock, and random source for ids. */
  readonly system: Pick<System, "clock" | "entropy">;
  /** Limits of this process. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
  /** Makes the requests. Your own can trust a private certificate authority. @default {globalThis.fetch} */
  readonly fetch?: typeof globalThis.fetch;
  /** Returns the `fetch` for one node, whose certificate may have other names. @default {`fetch` for all nodes} */
  readonly fetchFor?: (node: Node) => typeof globalThis.fetch;
  /**
   * Returns a `fetch` that shares no connections with others, and has up to `sockets` of its own. A method gets one while
   * many calls are open.
   *
   * @default {all methods use the same}
   */
  readonly separateFetchFor?: ((node: Node, sockets: number) => typeof globalThis.fetch) | undefined;
}

/**
 * Creates a transport for calls to and from Go Micro's services, from those of 2016 to version 6. Calls have one input
 * and one output. Streams fail with `unimplemented`.
 *
 * @example
 * ```ts
 * const transport = createMucpTransport({ system });
 * host.mount(transport.protocol!((call) => call.reply(call.body!)));
 * const connection = await transport.dial({ id: "greeter-1", address: "127.0.0.1:8080", metadata: { protocol: "mucp" } });
 * ```
 */
export function createMucpTransport(options: MucpOptions): Transport {
  checkOptionNames(options, {
    names: ["system", "limits", "fetch", "fetchFor", "separateFetchFor"],
    of: "createMucpTransport",
    takesMore: true,
  });
  const { clock, entropy } = options.system;
  const limits: Limits = limitsOf(options.limits);
  const wheel = new TimerWheel(clockInContext(options.system));
  const fetch = options.fetch ?? ((input, init) => globalThis.fetch(input, init));
  const { separateFetchFor } = options;
  const shared = new RequestRoom(separateFetchFor === undefined ? Infinity : SHARED_REQUESTS);
  let process: string | undefined;
  let count = 0;
  const ids = () => {
    process ??= uuid(entropy);
    const id = String(count++);
    return { id, stream: `${process}-${id}` };
  };
  return {
    name: NAME,
    speaks,
    async dial(node, { signal, extra } = {}) {
      signal?.throwIfAborted();
      const { address, metadata } = node;
      const url = `${metadata.secure === "true" ? "https" : "http"}://${authorityOf(node)}/`;
      const peer = { address };
      const { maxMessage, maxMetadata } = limits;
      const { MucpConnection } = await import("./connection.ts");
      const own = separateFetchFor !== undefined && extra !== undefined ? extraRoom(extra) : undefined;
      // Do not connect yet: Go Micro closes connections that are silent for 5 s. The first call connects.
      return new MucpConnection({
        peer,
        url,
        fetch: own === undefined ? options.fetchFor?.(node) ?? fetch : separateFetchFor!(node, own.sockets),
        room: own?.room ?? shared,
        maxMessage,
        maxMetadata,
        clock,
        wheel,
        ids,
        firstGeneration: isFirstGeneration(metadata),
      });
    },
    protocol: (accept) =>
      new LazyProtocol({
        name: NAME,
        matches: isServedByMucp,
        yields: isPlainJsonPost,
        async load() {
          const { MucpServer } = await import("./server.ts");
          return new MucpServer({ clock, wheel, limits, accept });
        },
      }),
  };
}

/** muon's records list all transports. Go Micro's nodes can be called only if they use HTTP, not NATS or gRPC. */
function speaks({ metadata }: Node): boolean {
  const { muon, protocol, transport } = metadata;
  if (muon !== undefined) return muon.split(",").some((name) => name.trim() === NAME);
  return (protocol === NAME || isFirstGeneration(metadata)) &&
    (transport === undefined || transport === "http");
}

/** Go Micro's clients also assume the first generation if a record names no protocol. */
function isFirstGeneration({ muon, protocol }: Node["metadata"]): boolean {
  return muon === undefined && (protocol === undefined || protocol === "");
}

/** The plugin for `--transport mucp`. */
export default definePlugin({
  kind: "transport",
  name: "mucp",
  takesAddress: false,
  create: ({ system, limits, tls }) =>
    createMucpTransport({
      system,
      limits,
      fetchFor: (node) => fetchOf(system.platform, tlsFor(node, tls)),
      separateFetchFor: system.platform.separateFetchWith &&
        ((node, sockets) => separateFetchOf(system.platform, tlsFor(node, tls), sockets)),
    }),
}) as Plugin<"transport", Record<never, never>>;
