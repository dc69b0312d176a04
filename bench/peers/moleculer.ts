/** Moleculer over TCP, without discovery by UDP. JSON is faster here than its Notepack and CBOR. */
import type { CallHeaders } from "../workload/ends.ts";
import { freePort, peer } from "./peer.ts";
import { runPeer } from "./workload.ts";

interface Broker {
  createService(schema: Record<string, unknown>): void;
  start(): Promise<void>;
  waitForServices(names: string, timeout: number, interval: number): Promise<void>;
  call(action: string, params: unknown, options?: { meta: CallHeaders }): Promise<unknown>;
}

const { ServiceBroker } = await peer<{ ServiceBroker: new (options: Record<string, unknown>) => Broker }>(
  "moleculer",
);
const broker = (nodeID: string, options: Record<string, unknown>) =>
  new ServiceBroker({
    nodeID,
    logger: false,
    transporter: {
      type: "TCP",
      // The nodes find each other at their first gossip, which by default takes 2 s.
      options: {
        udpDiscovery: false,
        useHostname: false,
        maxPacketSize: 2 ** 24,
        gossipPeriod: 1,
        ...options,
      },
    },
  });

await runPeer({
  script: "peers/moleculer.ts",

  async serve(handle) {
    const port = await freePort();
    const server = broker("server", { port });
    server.createService({
      name: "shop",
      actions: {
        call(context: { params: unknown; meta: CallHeaders }) {
          const { params, meta } = context;
          // Moleculer would send the token back with the response.
          context.meta = {};
          return handle(params, meta);
        },
      },
    });
    await server.start();
    return `127.0.0.1:${port}/server`;
  },

  async connect(address) {
    const client = broker("client", { urls: [address] });
    await client.start();
    await client.waitForServices("shop", 60_000, 20);
    return (input, meta) => client.call("shop.call", input, meta && { meta });
  },
});
