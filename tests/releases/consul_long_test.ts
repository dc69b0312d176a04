/** A release and the current code on Consul. */
// test: once
import { testLive } from "./stored/live.ts";
import { STORE } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, address } of await recentReleasesOn(() => serverOrSkip("consul"))) {
  const url = `consul://${address}`;

  testLive("store consul", { old, sample: STORE, url, skip });
  testPartners("consul", { old, variables: { MUON_KV: url, MUON_REGISTRY: url }, skip });
}
