/** 7c65f33 and the current code on NSQ. */
// test: once
import { NSQ_LETTERS, QUEUE } from "../stored/broker_parts.ts";
import { testLive } from "../stored/live.ts";
import { broker } from "../stored/samples.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

const old = release("7c65f33");
const { skip, url } = await serverOrSkip("nsq");

testLive("broker nsq", { old, sample: broker([QUEUE, NSQ_LETTERS]), url, skip });
testPartners("nsq", { old, variables: { MUON_BROKER: url }, skip });
