import { testBrokerOutages } from "../../../testing/conformance/broker.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { emulatorOrSkip, pubSubHarness } from "../test_support/brokers.ts";

const { skip, port } = await emulatorOrSkip();

const suite = {
  name: "googlepubsub",
  skip,
  bounded: false,
  create: (settings) => pubSubHarness(port, settings),
};

testBuiltInBroker(suite);
testBrokerOutages(suite);
