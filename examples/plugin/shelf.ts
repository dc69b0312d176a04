/**
 * A registry plugin: services find each other through a small HTTP server, `store.ts`, which stands for your database.
 *
 *     npx tsx examples/plugin/store.ts
 *     npx tsx examples/greeter/main.ts --registry ./examples/plugin/shelf.ts --registry_address 127.0.0.1:8500 --broker http
 */
import {
  createPolledRegistry,
  definePlugin,
  MuonError,
  type PolledBackend,
  type ServiceRecord,
} from "@muon/muon/plugin";

export default definePlugin({
  kind: "registry",
  name: "shelf",
  flags: {
    shelf_token: { type: "string", help: "Token that the store asks for" },
    shelf_poll: { type: "duration", help: "Time between two looks", default: 500 },
  },
  create({ address = "127.0.0.1:8500", options, system, log }) {
    const request = async (method: string, key = "", body?: object) => {
      const response = await fetch(`http://${address}/${encodeURIComponent(key)}`, {
        method,
        headers: { "x-token": options.shelf_token ?? "" },
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      }).catch((cause) => {
        throw new MuonError("unavailable", `Cannot reach the store at ${address}`, { cause });
      });
      if (!response.ok) {
        throw new MuonError("unavailable", `The store at ${address} answered ${response.status}`);
      }
      return await response.json();
    };
    const keyOf = ({ name, version }: ServiceRecord, node: string) => JSON.stringify([name, version, node]);
    const backend: PolledBackend = {
      name: "shelf",
      look: () => request("GET"),
      async put(record, ttl) {
        for (const node of record.nodes) {
          await request("PUT", keyOf(record, node.id), { ttl, value: { ...record, nodes: [node] } });
        }
      },
      async remove(record) {
        for (const node of record.nodes) await request("DELETE", keyOf(record, node.id));
      },
    };
    return createPolledRegistry(backend, { clock: system.clock, poll: options.shelf_poll, log });
  },
});
