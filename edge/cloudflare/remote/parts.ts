/**
 * The registry, the transport and the broker of a process that works with one Cloudflare Worker.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import type { MeshOptions } from "../../../runtime/config/options.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { createFollowedRegistry, type FollowedBackend } from "../../../runtime/registry/driver.ts";
import type { WorkerSettings } from "../admin/protocol.ts";
import { createHttpTransport } from "../../../runtime/transport/http/http.ts";
import type { Transport } from "../../../runtime/transport/transport.ts";
import type { WorkerConnection } from "./connection.ts";

/** Time between two reads of the services, in ms. Only a deployment changes them, and each request is billed. */
const POLL_INTERVAL = 60_000;

/** Returns mesh options with a registry, a transport and a broker that all use the Worker. */
export function meshOptionsForWorker(
  worker: WorkerConnection,
  { namespace, broker }: WorkerSettings,
): MeshOptions {
  return {
    registry: definePlugin({
      kind: "registry",
      name: "cloudflare",
      namespaces: true,
      create: ({ system: { clock }, log }) =>
        createFollowedRegistry(workerRegistryBackend(worker), { namespace, clock, log, poll: POLL_INTERVAL }),
    })(),
    transport: definePlugin({
      kind: "transport",
      name: "cloudflare",
      create: ({ system, limits, tls }) =>
        withAdminProofs(createHttpTransport({ system, limits, tls }), worker),
    })(),
    broker: definePlugin({
      kind: "broker",
      name: "cloudflare",
      namespaces: true,
      create: () => workerBroker(worker, broker),
    })(),
  };
}

function addressOf({ url }: WorkerConnection): { readonly address: string; readonly secure: boolean } {
  const isSecure = url.protocol === "https:";
  return { address: `${url.hostname}:${url.port || (isSecure ? 443 : 80)}`, secure: isSecure };
}

function workerRegistryBackend(worker: WorkerConnection): FollowedBackend {
  return {
    name: "cloudflare",
    address: worker.url.origin,
    writer: "deploy the Worker with the services that it should have",
    async read(service, signal) {
      const records = await worker.request<ServiceRecord[]>("records", addressOf(worker), signal);
      // Give all nodes the same id: each isolate reports its own id, but together they are one node.
      return records.filter(({ name }) => service === undefined || name === service)
        .map((record) => ({ ...record, nodes: record.nodes.map((node) => ({ ...node, id: "worker" })) }));
    },
  };
}

/**
 * Wraps a transport so that it adds the proof of the admin secret only to calls to the Worker. A call may name any
 * address, and no other server may see the proof.
 */
function withAdminProofs(http: Transport, worker: WorkerConnection): Transport {
  const { address, secure } = addressOf(worker);
  return {
    ...http,
    dial(node, options) {
      const isWorker = node.address === address && (node.metadata.secure === "true") === secure;
      return http.dial(
        node,
        isWorker
          ? {
            ...options,
            headers: async (request) => request === undefined ? {} : await worker.headers(request),
          }
          : options,
      );
    },
  };
}

function workerBroker(worker: WorkerConnection, name: string): Broker {
  return {
    name,
    can: {
      durable: true,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      wildcard: false,
      schedule: true,
    },
    publish: (topic, message, { at, delay, signal } = {}) =>
      worker.request("publish", { topic, message, at, delay }, signal),
    cancel: (topic, id) => worker.request("cancel", { topic, id }),
    subscribe: (topic) =>
      Promise.reject(
        new MuonError("unimplemented", `Only the Worker itself can subscribe to "${topic}"`, {
          id: "muon.broker",
        }),
      ),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}
