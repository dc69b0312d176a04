/**
 * The one file that picks defaults: which runtime this is, and which implementation a name stands for. Whatever is made
 * here is made when it is first wanted: importing muon opens nothing, starts nothing and listens nowhere.
 *
 * @module
 */

import { failedFirstImport } from "./runtime/base/system/deno_permissions.ts";
import { loadOnce } from "./runtime/base/util/async.ts";
import { checkBun, checkNode } from "./adapters/machine/versions.ts";
import type { BuiltIn } from "./runtime/config/plugin_catalog.ts";
import type { OptionalParts } from "./runtime/mesh/optional_parts.ts";
import { STRATEGY_NAMES } from "./runtime/selector/strategies.ts";
import type { System } from "./runtime/base/system/platform.ts";

/**
 * muon's own implementations. The default export of each module is a plugin; a module is loaded when its name is chosen.
 * The paths are written out, so that bundlers find them.
 */
export const BUILT_IN: BuiltIn = {
  plugins: {
    registry: {
      file: () => import("./runtime/registry/file/file.ts"),
      consul: () => import("./engines/consul/registry/consul.ts"),
      denokv: () => import("./runtime/registry/denokv/denokv.ts"),
      dns: () => import("./engines/dns/registry/dns.ts"),
      etcd: () => import("./engines/etcd/registry/etcd.ts"),
      gossip: () => import("./runtime/registry/gossip/gossip.ts"),
      kubernetes: () => import("./engines/kubernetes/registry/kubernetes.ts"),
      mdns: () => import("./interop/go_micro/mdns/mdns.ts"),
      muon: () => import("./runtime/registry/muon/muon.ts"),
      nats: () => import("./engines/nats/registry/nats.ts"),
      zookeeper: () => import("./engines/zookeeper/registry/zookeeper.ts"),
      memory: () => import("./runtime/registry/memory/memory.ts"),
    },
    broker: {
      sqlite: () => import("./engines/sqlite/broker/sqlite.ts"),
      http: () => import("./runtime/broker/http/http.ts"),
      jetstream: () => import("./engines/nats/broker/jetstream/jetstream.ts"),
      nats: () => import("./engines/nats/broker/nats.ts"),
      nsq: () => import("./engines/nsq/broker/nsq.ts"),
      googlepubsub: () => import("./engines/googlepubsub/broker/googlepubsub.ts"),
      kafka: () => import("./engines/kafka/broker/kafka.ts"),
      postgres: () => import("./engines/postgres/broker/postgres.ts"),
      rabbitmq: () => import("./engines/rabbitmq/broker/rabbitmq.ts"),
      redis: () => import("./engines/redis/broker/redis.ts"),
      memory: () => import("./runtime/broker/memory/memory.ts"),
    },
    transport: {
      grpc: () => import("./interop/grpc/grpc.ts"),
      http: () => import("./runtime/transport/http/http.ts"),
      mucp: () => import("./interop/go_micro/mucp/mucp.ts"),
      nats: () => import("./engines/nats/transport/nats.ts"),
      rabbitmq: () => import("./engines/rabbitmq/transport/rabbitmq.ts"),
      ws: () => import("./runtime/transport/ws/ws.ts"),
      memory: () => import("./runtime/transport/memory/memory.ts"),
    },
  },
  reserved: {
    registry: ["file", "denokv", "etcd", "gossip", "mdns", "muon", "nats", "memory"],
    broker: ["sqlite", "http", "jetstream", "nats", "redis", "memory"],
    transport: ["grpc", "http", "mucp", "nats", "ws", "memory"],
    kv: ["memory", "sqlite", "redis", "postgres", "etcd", "consul", "nats", "deno", "muon"],
    db: ["memory", "sqlite", "postgres", "muon"],
    auth: ["store", "oidc"],
  },
  clientLoaders: {
    kafka: async () => (await import("./engines/kafka/broker/package.ts")).loadKafka(),
    rabbitmq: async () => (await import("./engines/rabbitmq/client/rabbitmq.ts")).loadAmqp(),
    nats: async (options) => (await import("./engines/nats/client/nats.ts")).loadNats(options),
    async jetstream(options) {
      await (await import("./engines/nats/client/nats.ts")).loadNats(options);
      await (await import("./engines/nats/broker/jetstream/streams.ts")).loadJetStream();
    },
  },
  strategies: STRATEGY_NAMES,
  defaults: { registry: "file", broker: "sqlite", transport: "ws", selector: "random" },
  sharedPort: ["ws", "http", "mucp", "grpc"],
};

/** The parts outside of the core that the core loads when a program needs them. */
export const OPTIONAL_PARTS: OptionalParts = {
  codecs: {
    msgpack: async (limits) => (await import("./runtime/codec/msgpack.ts")).createMsgpackCodec(limits),
    bson: async (limits) => (await import("./runtime/codec/bson.ts")).createBsonCodec(limits),
    bsonrpc: async (limits) =>
      (await import("./interop/go_micro/bson_rpc_codec.ts")).createBsonRpcCodec(limits),
  },
  protobuf: () => import("./interop/grpc/services/protobuf_services.ts"),
  fieldNumbers: () => import("./interop/protobuf/derived/derive.ts"),
  protoFiles: () => import("./interop/protobuf/derived/print.ts"),
  worker: () => import("./edge/cloudflare/remote/settings.ts"),
  timerStores: () => import("./os/timer_stores.ts"),
  refusal: () => import("./web/rest/unavailable.ts"),
  clients: () =>
    Promise.allSettled([
      import("./runtime/mesh/resolved_name.ts"),
      import("./interop/grpc/dial.ts"),
      import("./interop/go_micro/mucp/grpc_tunnel.ts"),
      import("./runtime/transport/memory/memory.ts"),
      import("./interop/go_micro/mucp/connection.ts"),
    ]),
};

const runtime = globalThis as {
  readonly Bun?: unknown;
  readonly Deno?: unknown;
  readonly process?: { readonly versions?: { readonly node?: string; readonly bun?: string } };
};
const { node, bun } = runtime.process?.versions ?? {};
if (bun !== undefined) checkBun(bun);
else if (runtime.Deno === undefined && node !== undefined) checkNode(node);

const firstUse = Promise.withResolvers<void>();
// Create the system in the async context of this module, because its first use may be in a request. A callback of `then`
// keeps the context in which it was added.
let firstLoad: Promise<System> | undefined = firstUse.promise.then(load);

const loadSystem = loadOnce(() => {
  const loading = firstLoad ?? load();
  firstLoad = undefined;
  firstUse.resolve();
  return loading.catch(failedFirstImport);
});

/** The system of the runtime this is. */
export function system(): Promise<System> {
  return loadSystem();
}

async function load(): Promise<System> {
  if (runtime.Bun !== undefined) return (await import("./adapters/bun/mod.ts")).createSystem();
  if (runtime.Deno !== undefined) return (await import("./adapters/deno/mod.ts")).createSystem();
  return (await import("./adapters/node/mod.ts")).createSystem();
}
