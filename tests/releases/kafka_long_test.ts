/** A release and the current code on Kafka. */
// test: once
import { createTopic } from "../../engines/kafka/test_support/brokers.ts";
import { BLOCKED_KEY, DEAD_LETTER, FIRST_QUEUE_TIME, HISTORY, QUEUE, RETRY } from "./stored/broker_parts.ts";
import { testExternalLetter } from "./stored/external_letter.ts";
import { testLive } from "./stored/live.ts";
import { broker } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, url, address } of await recentReleasesOn(() => serverOrSkip("kafka"))) {
  testLive("broker kafka", {
    old,
    sample: broker([HISTORY, QUEUE, DEAD_LETTER, RETRY, BLOCKED_KEY, FIRST_QUEUE_TIME]),
    url,
    skip,
  });
  testExternalLetter("kafka", {
    old,
    skip,
    createTopic: (topic) => createTopic(address, topic).then(() => url),
  });
  testPartners("kafka", { old, variables: { MUON_BROKER: url }, skip });
}
