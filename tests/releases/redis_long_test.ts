/** 7c65f33 and the current code on Redis. */
// test: once
import { testLive } from "../stored/live.ts";
import { BROKER, STORE } from "../stored/samples.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

const old = release("7c65f33");
const { skip, url } = await serverOrSkip("redis");

testLive("store redis", { old, sample: STORE, url, skip });
testLive("broker redis", { old, sample: BROKER, url, skip });
testPartners("redis", { old, variables: { MUON_KV: url, MUON_BROKER: url }, skip });
