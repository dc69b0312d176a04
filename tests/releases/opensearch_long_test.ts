/** What a release keeps in OpenSearch, with the store `elasticsearch`. */
// test: once
import { testLive } from "./stored/live.ts";
import { DAY } from "./stored/release.ts";
import { database } from "./stored/samples.ts";
import { CURSOR, indexedRows } from "./stored/table_parts.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("opensearch"))) {
  testLive("store elasticsearch", {
    old,
    sample: database([CURSOR, indexedRows("citySales", 30 * DAY)]),
    url,
    skip,
  });
}
