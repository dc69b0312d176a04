/** What a release keeps in Cassandra. */
// test: once
import driver from "cassandra-driver";
import { testLive } from "./stored/live.ts";
import { DAY } from "./stored/release.ts";
import { database } from "./stored/samples.ts";
import { indexedRows } from "./stored/table_parts.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

async function serverWithKeyspace() {
  const { skip, url, address } = await serverOrSkip("cassandra");
  if (!skip) {
    const client = new driver.Client({
      contactPoints: [address],
      localDataCenter: "datacenter1",
      isMetadataSyncEnabled: false,
    });
    const replication = "{ 'class': 'SimpleStrategy', 'replication_factor': 1 }";
    await client.execute(`CREATE KEYSPACE IF NOT EXISTS muon WITH replication = ${replication}`).finally(() =>
      client.shutdown()
    );
  }
  return { skip, url };
}

for (const { old, skip, url } of await recentReleasesOn(serverWithKeyspace)) {
  // A name with a capital letter gets a hash.
  const sample = database([indexedRows("sales", 30 * DAY), indexedRows("citySales", 30 * DAY)]);
  testLive("store cassandra", { old, sample, url, skip });
}
