import { after } from "node:test";
import { testBrokerBacklog } from "../../../testing/conformance/broker.ts";
import { jetStreamHarness } from "../../../tests/support/jetstream_brokers.ts";
import { startServer, withoutServer } from "../../../tools/servers/server.ts";

const skip = withoutServer("nats");
const server = skip === false ? await startServer("nats") : undefined;
after(() => server?.[Symbol.asyncDispose]());

testBrokerBacklog(
  { name: "jetstream", skip, create: (settings) => jetStreamHarness(server!.address, settings) },
  100_000,
);
