/** PostgreSQL with a standby, behind PgBouncer, and together with processes of d510b07. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { after, test } from "node:test";
import postgres from "postgres";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { testDb } from "../../../testing/conformance/db.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { release } from "../../../tests/support/releases.ts";
import { harnessOf, testStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";

const skip = without("postgres");
const old = release("d510b07");
const timeout = 120_000;
const put = (key: string) => [{ key, value: utf8("1") }];

let pooled;
let databases = 0;
after(() => pooled?.[Symbol.asyncDispose]());
const behindPooler = {
  name: "postgres with a namespace behind PgBouncer",
  skip: without("postgres", "pgbouncer"),
  ttl: 500,
  async create() {
    pooled ??= await startCluster("postgres-pgbouncer");
    await psql(
      pooled.members[0],
      `CREATE DATABASE test${++databases}`,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname LIKE 'test%'",
    );
    return await harnessOf({ kv: pooled.url.replace(/postgres$/, `test${databases}`) }, {
      namespace: "shop",
    });
  },
};
testStore(behindPooler);
testDb(behindPooler);

test("the primary is found behind a silent server and a standby, and again after a failover", {
  skip,
  timeout,
}, async () => {
  await using cluster = await startCluster("postgres-standby");
  const [primary, standby] = cluster.members;
  const sockets = [];
  const silent = createServer((socket) => sockets.push(socket.on("error", () => {}))).listen(0, "127.0.0.1");
  await once(silent, "listening");
  try {
    const servers = [`127.0.0.1:${silent.address().port}`, standby.address, primary.address];
    await using store = await openStore(`postgres://postgres@${servers}/postgres`);
    const before = await store.kv.commit(put("w/before"));
    const values = await mirror(store.kv, "w/");
    assert.doesNotMatch(store.lines.join(), /no standby is synchronous/);
    await primary.kill();
    await until(() => store.kv.get("w/before").then(() => false, ({ status }) => status === "unavailable"), {
      despiteErrors: true,
    });
    await psql(standby, "SELECT pg_promote()");
    await until(async () => await store.kv.commit(put("w/after")) > before, { despiteErrors: true });
    await until(() => values.has("w/before") && values.has("w/after"));
    assert.match(store.lines.join(), /no standby is synchronous/);
  } finally {
    silent.close();
    for (const socket of sockets) socket.destroy();
  }
});

test("a server without TLS gets no login if TLS is demanded", { skip, timeout }, async () => {
  await using server = await startServer("postgres", { args: ["-c", "log_connections=on"] });
  await using store = await openStore(`${server.url}?application_name=secret`, { PGSSLMODE: "require" });
  await assert.rejects(store.kv.get("a"), { status: "unavailable" });
  assert.doesNotMatch(server.output, /application_name=secret/);
});

test("d510b07 shares a store until it is migrated, and then writes nothing", {
  skip: skip || old.skip,
  timeout,
}, async () => {
  await using server = await startServer("postgres");
  await using earlier = await old.openStore(server.url);
  await earlier.kv.commit(put("w/old"));
  await using current = await openStore(server.url);
  const [seenByOld, seenByNew] = [await mirror(earlier.kv, "w/"), await mirror(current.kv, "w/")];
  await current.kv.commit(put("w/new"));
  await earlier.kv.commit(put("w/both"));
  await until(() => seenByOld.size === 3 && seenByNew.size === 3);

  // The migration waits for this lock, and a write of d510b07 behind it.
  const sql = postgres(server.url, { max: 1 });
  const waiting = (count: number) =>
    until(async () => await psql(server, "SELECT count(*) FROM pg_locks WHERE NOT granted") === `${count}`, {
      despiteErrors: true,
    });
  await sql.unsafe("BEGIN; LOCK muon_kv_head IN ROW SHARE MODE");
  const migration = current.kv.migrate!();
  await waiting(1);
  const refusal = { status: "failed_precondition", message: /has version 2, not 1: update this program/ };
  const late = assert.rejects(earlier.kv.commit(put("w/late")), refusal);
  await waiting(2);
  await sql.unsafe("COMMIT").finally(() => sql.end());
  await Promise.all([migration, late]);

  await assert.rejects(earlier.kv.commit(put("w/later")), refusal);
  await using started = await old.openStore(server.url);
  await assert.rejects(started.kv.get("w/old"), refusal);
  await current.kv.commit(put("w/last"));
  await until(() => seenByNew.has("w/last"));
  assert.deepEqual([...seenByNew.keys()].sort(), ["w/both", "w/last", "w/new", "w/old"]);
});
