import { testBroker, testBrokerBacklog, testBrokerOutages } from "../../../../testing/conformance/broker.ts";
import { serverOrSkip } from "../../../../tests/support/server.ts";
import { jetStreamHarness } from "../../test_support/jetstream_brokers.ts";

const { skip, address } = await serverOrSkip("nats");

const suite = { name: "jetstream", skip, create: (settings) => jetStreamHarness(address, settings) };

testBrokerBacklog(suite, 100_000);
testBrokerOutages(suite);
testBroker({
  name: "jetstream in a namespace",
  skip,
  bounded: false,
  create: (settings) => jetStreamHarness(address, { ...settings, namespace: "staging" }),
});
