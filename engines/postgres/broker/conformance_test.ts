// test: slow, on deno
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { postgresHarness } from "../test_support/brokers.ts";

const { skip, url } = await serverOrSkip("postgres");

testBuiltInBroker({
  name: "postgres",
  skip,
  bounded: false,
  create: (settings) => postgresHarness(url, settings),
});
