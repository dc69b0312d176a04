/** A release and the current code on NSQ. */
// test: once
import { NSQ_LETTERS, NSQ_QUEUE } from "./stored/broker_parts.ts";
import { testLive } from "./stored/live.ts";
import { broker } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("nsq"))) {
  testLive("broker nsq", { old, sample: broker([NSQ_QUEUE, NSQ_LETTERS]), url, skip });
  testPartners("nsq", { old, variables: { MUON_BROKER: url }, skip });
}
