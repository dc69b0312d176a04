import { testBrokerBacklog, testBrokerOutages } from "../../../testing/conformance/broker.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { redisHarness } from "../test_support/brokers.ts";

const { skip, url } = await serverOrSkip("redis");

const suite = { name: "redis", skip, create: (settings) => redisHarness(url, settings) };

testBrokerBacklog(suite, 100_000);
testBrokerOutages(suite);
