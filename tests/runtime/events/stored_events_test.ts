// test: slow, on bun
// test: posix
// test: very heavy
import { testKeptEvents } from "../../support/suites/stored_events.ts";

testKeptEvents({ name: "the default broker" });
testKeptEvents({ name: "the jetstream broker", server: "nats", broker: "jetstream" });
testKeptEvents({ name: "the redis broker", server: "redis", broker: "redis" });
