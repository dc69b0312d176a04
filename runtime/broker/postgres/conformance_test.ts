// test: slow, on deno
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { postgresHarness } from "../../../tests/support/postgres_brokers.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";

const { skip, url } = await serverOrSkip("postgres");

testBuiltInBroker({
  name: "postgres",
  skip,
  bounded: false,
  create: (settings) => postgresHarness(url, settings),
});
