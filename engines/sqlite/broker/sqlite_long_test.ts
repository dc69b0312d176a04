import { testBrokerBacklog } from "../../../testing/conformance/broker.ts";
import { sqliteHarness } from "../../../tests/support/sqlite_brokers.ts";

testBrokerBacklog({ name: "sqlite", create: sqliteHarness }, 100_000);
