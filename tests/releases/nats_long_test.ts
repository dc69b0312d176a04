/** 7c65f33 and the current code on NATS. */
// test: once
import { DEAD_LETTER, FOR_LATER, HISTORY, QUEUE, RETRY } from "../stored/broker_parts.ts";
import { testLive } from "../stored/live.ts";
import { broker, STORE } from "../stored/samples.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

const old = release("7c65f33");
const { skip, url, address } = await serverOrSkip("nats");

testLive("store nats", { old, sample: STORE, url, skip });
testLive("broker jetstream", {
  old,
  sample: broker([HISTORY, QUEUE, DEAD_LETTER, RETRY, FOR_LATER]),
  url,
  skip,
});
const variables = {
  MUON_KV: url,
  MUON_BROKER: `jetstream://${address}`,
  MUON_REGISTRY: url,
  MUON_TRANSPORT: url,
};
testPartners("nats", { old, variables, skip });
