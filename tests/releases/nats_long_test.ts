/** A release and the current code on NATS. */
// test: once
import { operatorOf } from "../../engines/nats/test_support/operator.ts";
import {
  DEAD_LETTER,
  FIRST_QUEUE_TIME,
  FOR_LATER,
  HISTORY,
  RETRY,
  UNORDERED_QUEUE,
} from "./stored/broker_parts.ts";
import { testExternalLetter } from "./stored/external_letter.ts";
import { testLive } from "./stored/live.ts";
import { broker, STORE } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, url, address } of await recentReleasesOn(() => serverOrSkip("nats"))) {
  testLive("store nats", { old, sample: STORE, url, skip });
  testLive("broker jetstream", {
    old,
    sample: broker([HISTORY, UNORDERED_QUEUE, DEAD_LETTER, RETRY, FIRST_QUEUE_TIME, FOR_LATER]),
    url,
    skip,
  });
  testExternalLetter("jetstream", {
    old,
    skip,
    async createTopic(topic) {
      await using operator = await operatorOf(address);
      await operator.manager.streams.add({ name: "COMPANY", subjects: [topic] });
      return `jetstream://${address}`;
    },
  });
  const variables = {
    MUON_KV: url,
    MUON_BROKER: `jetstream://${address}`,
    MUON_REGISTRY: url,
    MUON_TRANSPORT: url,
  };
  testPartners("nats", { old, variables, skip });
}
