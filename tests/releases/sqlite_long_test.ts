/** What a release keeps in files of SQLite. tests/releases/releases_long_test.ts runs its processes on them. */
// test: once
import { join } from "node:path";
import { testLive } from "./stored/live.ts";
import { BROKER, OUTBOX, store, STORE_WITH_TABLES } from "./stored/samples.ts";
import { LARGE_INDEX } from "./stored/table_parts.ts";
import { recentReleases } from "../support/releases.ts";
import { testSharedWork } from "./shared_work.ts";

for (const old of recentReleases()) {
  const urlOf = (file: string) => `sqlite://${join(old.folder, file)}`;

  testLive("store sqlite", {
    old,
    sample: store([...STORE_WITH_TABLES.parts, LARGE_INDEX]),
    url: urlOf("kv.db"),
  });
  testLive("broker sqlite", { old, sample: BROKER, url: urlOf("events.db") });
  testLive("outbox in SQLite", { old, sample: OUTBOX, url: urlOf("shop.db") });
  testSharedWork("sqlite", { old, url: urlOf("work.db") });
}
