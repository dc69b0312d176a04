/** A release and the current code on etcd. */
// test: once
import { testLive } from "./stored/live.ts";
import { STORE_WITH_RUNS } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";
import { testSharedWork } from "./shared_work.ts";

for (const { old, skip, address } of await recentReleasesOn(() => serverOrSkip("etcd"))) {
  const url = `etcd://${address}`;

  testLive("store etcd", { old, sample: STORE_WITH_RUNS, url, skip });
  testSharedWork("etcd", { old, url, skip });
  testPartners("etcd", { old, variables: { MUON_KV: url, MUON_REGISTRY: url }, skip });
}
