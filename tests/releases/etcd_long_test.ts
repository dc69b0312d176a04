/** 7c65f33 and the current code on etcd. */
// test: once
import { testLive } from "../stored/live.ts";
import { STORE } from "../stored/samples.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

const old = release("7c65f33");
const { skip, address } = await serverOrSkip("etcd");
const url = `etcd://${address}`;

testLive("store etcd", { old, sample: STORE, url, skip });
testPartners("etcd", { old, variables: { MUON_KV: url, MUON_REGISTRY: url }, skip });
