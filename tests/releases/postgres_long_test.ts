/** A release and the current code on PostgreSQL. */
// test: once
import { LAST_RELEASE } from "../../tools/releases.ts";
import { testLive } from "./stored/live.ts";
import { BROKER, OUTBOX, STORE_WITH_TABLES } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testChaos } from "../support/suites/event_chaos.ts";
import { testPartners } from "./partners.ts";
import { testSharedWork } from "./shared_work.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("postgres"))) {
  testLive("store postgres", { old, sample: STORE_WITH_TABLES, url, skip });
  testLive("broker postgres", { old, sample: BROKER, url, skip });
  testLive("outbox in PostgreSQL", { old, sample: OUTBOX, url, skip });
  testSharedWork("postgres", { old, url, skip });
  testPartners("postgres", { old, variables: { MUON_KV: url, MUON_BROKER: url }, skip });
  if (old.commit !== LAST_RELEASE) continue;
  testChaos({ events: 4_000, rounds: 1, pause: 200, old }, [{
    broker: "postgres",
    server: "postgres",
    ordered: true,
  }]);
}
