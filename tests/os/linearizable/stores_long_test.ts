/**
 * Stores stay linearizable while their servers are killed and frozen. `SEED=7` chooses other operations, and
 * `HISTORIES` names a folder for those that are rejected.
 */
// test: once
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { CLUSTERS, startCluster } from "../../../tools/servers/clusters.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { openStore } from "../../support/engines.ts";
import { release } from "../../support/releases.ts";
import { record, rejected } from "./history.ts";

const seed = Number(process.env.SEED ?? 1);
const timeout = 600_000;
const old = release("d510b07");

const SETUPS = [
  { name: "etcd-cluster", survives: true },
  { name: "consul-cluster", survives: true },
  { name: "nats-cluster", survives: true },
  { name: "nats-current", survives: false },
  { name: "postgres-pgbouncer", survives: false },
  {
    name: "postgres-standby",
    survives: true,
    kinds: ["kill"],
    healthy: undefined,
    victims: ([primary, standby]) => [failover(primary, standby)],
  },
  // While a primary lacks its one replica, nothing is confirmed. The faults last long enough for a failover.
  {
    name: "redis-sentinel",
    options: "&wait=1",
    survives: false,
    least: 3_000,
    victims: (all) => all.slice(0, 3),
  },
  { name: "redis-cluster", options: "?wait=1", survives: false, least: 3_000 },
];

/** PostgreSQL needs somebody who promotes the standby. The old primary stays away. */
function failover(primary, standby) {
  return { kill: () => primary.kill().then(() => psql(standby, "SELECT pg_promote()")), restart() {} };
}

async function recordWith(open, url, faults) {
  await using one = await open(url);
  await using two = await open(url);
  await using three = await open(url);
  return await record([one.kv, two.kv, three.kv], faults);
}

for (const { name, options = "", victims = (all) => all, ...how } of SETUPS) {
  test(`${name}, seed ${seed}`, { skip: without("go", ...CLUSTERS[name].needs), timeout }, async (t) => {
    await using cluster = await startCluster(name);
    const faults = { healthy: cluster.healthy, ...how, seed, victims: victims(cluster.members) };
    const histories = await recordWith(openStore, cluster.url + options, faults);
    const counts = Object.entries(Object.groupBy(histories.flat(), ({ outcome }) => outcome));
    t.diagnostic(counts.map(([outcome, { length }]) => `${length} ${outcome}`).join(", "));
    const faulty = rejected(histories);
    if (faulty.length === 0) return;
    const file = join(process.env.HISTORIES ?? tmpdir(), `muon-history-${name}-${seed}.json`);
    writeFileSync(file, JSON.stringify(faulty));
    assert.fail(`${faulty.map(({ verdict }) => verdict)} of ${histories.length} histories, see ${file}`);
  });
}

test("the check rejects d510b07, which sends a write again to the next member of etcd", {
  skip: old.skip || without("go", "etcd"),
  timeout,
}, async () => {
  await using cluster = await startCluster("etcd-cluster");
  // The kill must hit a write that the cluster has accepted, but not confirmed.
  for (let seed = 1; seed <= 40; seed++) {
    const faults = { seed, survives: false, victims: cluster.members, kinds: ["kill"] };
    const histories = await recordWith(old.openStore, cluster.url, faults);
    if (rejected(histories).some(({ verdict }) => verdict === "Illegal")) return;
  }
  assert.fail("all histories were accepted");
});
