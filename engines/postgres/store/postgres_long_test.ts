/** PostgreSQL with a standby, and behind PgBouncer. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { testDb } from "../../../testing/conformance/db.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { harnessOf, testStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";

const skip = without("postgres");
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
    await primary.kill();
    await until(() => store.kv.get("w/before").then(() => false, ({ status }) => status === "unavailable"), {
      despiteErrors: true,
    });
    await psql(standby, "SELECT pg_promote()");
    await until(async () => await store.kv.commit(put("w/after")) > before, { despiteErrors: true });
    await until(() => values.has("w/before") && values.has("w/after"));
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
