/** A release and the current code on the emulator of Pub/Sub. */
// test: once
import { emulatorOrSkip } from "../../engines/googlepubsub/test_support/brokers.ts";
import { BLOCKED_KEY, DEAD_LETTER, QUEUE, RETRY } from "./stored/broker_parts.ts";
import { testLive } from "./stored/live.ts";
import { broker } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, url } of await recentReleasesOn(() => emulatorOrSkip())) {
  testLive("broker googlepubsub", {
    old,
    sample: broker([QUEUE, DEAD_LETTER, RETRY, BLOCKED_KEY]),
    url,
    skip,
  });
  testPartners("googlepubsub", { old, variables: { MUON_BROKER: url }, skip });
}
