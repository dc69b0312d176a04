/** A release and the current code on MySQL. */
// test: once
import { testLive } from "./stored/live.ts";
import { OUTBOX, STORE_WITH_TABLES } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";
import { testSharedWork } from "./shared_work.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("mysql"))) {
  testLive("store mysql", { old, sample: STORE_WITH_TABLES, url, skip });
  testLive("outbox in MySQL", { old, sample: OUTBOX, url, skip });
  testSharedWork("mysql", { old, url, skip });
  testPartners("mysql", { old, variables: { MUON_KV: url }, skip });
}
