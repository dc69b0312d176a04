// test: once
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { testBroker } from "../../../../testing/conformance/broker.ts";
import { without } from "../../../../tools/programs.ts";
import { hostedNats } from "../../test_support/hosted.ts";
import { jetStreamHarness } from "../../test_support/jetstream_brokers.ts";

const skip = without("nats");
// The subjects of JetStream's API have at least three parts.
const server = skip ? undefined : await hostedNats({ topics: ["*", "*.*", "user.>"] });
const unused = server?.watchUnusedRights();
after(() => server?.[Symbol.asyncDispose]());

testBroker({
  name: "jetstream with limits, and the rights that the manual lists",
  skip,
  bounded: false,
  create: (settings) => jetStreamHarness(server.url, { ...settings, admin: server.adminUrl }),
});

test(
  "the suite has used each right that the manual lists",
  { skip },
  () => assert.deepEqual([...unused], []),
);
