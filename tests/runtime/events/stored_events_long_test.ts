import { testFrozenMember } from "../../support/suites/stored_events.ts";

testFrozenMember({ name: "the default broker" });
testFrozenMember({ name: "the jetstream broker", server: "nats", broker: "jetstream" });
testFrozenMember({ name: "the redis broker", server: "redis", broker: "redis" });
