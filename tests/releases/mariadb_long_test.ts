/** A release and the current code on MariaDB. */
// test: once
import { testLive } from "./stored/live.ts";
import { OUTBOX, STORE_WITH_TABLES } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";
import { testSharedWork } from "./shared_work.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("mariadb"))) {
  testLive("store mariadb", { old, sample: STORE_WITH_TABLES, url, skip });
  testLive("outbox in MariaDB", { old, sample: OUTBOX, url, skip });
  testSharedWork("mariadb", { old, url, skip });
  testPartners("mariadb", { old, variables: { MUON_KV: url }, skip });
}
