import { testBrokerBacklog, testBrokerOutages } from "../../../testing/conformance/broker.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { kafkaHarness } from "../test_support/brokers.ts";

const { skip, port } = await serverOrSkip("kafka");

const suite = { name: "kafka", skip, bounded: false, create: (settings) => kafkaHarness(port, settings) };

testBuiltInBroker(suite);
testBrokerBacklog(suite, 100_000);
testBrokerOutages(suite);
