/** The conformance suites, for the stores with a server that Debian has. */
// test: slow, on node
import { Kvm } from "@nats-io/kv";
import { connect as connectNats } from "@nats-io/transport-node";
import assert from "node:assert/strict";
import { test } from "node:test";
import postgres from "postgres";
import { z } from "zod";
import { connect, createService } from "../../mod.ts";
import { testDb } from "../../testing/conformance/db.ts";
import { testKv } from "../../testing/conformance/kv.ts";
import { recovered } from "../../tests/support/faulty_store.ts";
import { sharedServers, testStore, withStore } from "../../tests/support/stores.ts";
import { without } from "../../tools/programs.ts";
import { searchSql } from "./internal/sql_search.ts";
import { table } from "../mod.ts";
import { DIALECT, IS_ALIVE_SQL } from "../../engines/postgres/store/sql.ts";

const { serverOf, suiteOf } = sharedServers();

testStore(suiteOf("postgres"));
testDb({ ...suiteOf("postgres"), ttl: 20 });
testStore(suiteOf("nats"));
testStore(suiteOf("redis"));
testKv(suiteOf("etcd"));

const sales = table("sales", z.object({ cents: z.number() }), { index: ["cents"] });

test("postgres: a wrong user fails the start, without showing the password", {
  skip: without("postgres"),
}, async () => {
  const kv = `postgres://nobody:hunter2@${(await serverOf("postgres")).address}/postgres`;
  await assert.rejects(
    createService({ ...withStore({ kv }), name: "shop", uses: [sales] }).start(),
    ({ message }: Error) => /role "nobody" does not exist/.test(message) && !message.includes("hunter2"),
  );
});

test("postgres: a refused write does not fail its batch, and a sorted range uses the index", {
  skip: without("postgres"),
}, async () => {
  const { url } = await serverOf("postgres");
  await using mesh = await connect(withStore({ kv: url }));
  await mesh.use(sales).count();
  const sql = postgres(url, { max: 1 });
  try {
    await sql.unsafe("ALTER TABLE muon_kv ADD CHECK (key <> 'sales/2'); SET enable_sort = off");
    const results = await Promise.allSettled(
      [0, 1, 2, 3].map((cents) => mesh.use(sales).set(`${cents}`, { cents })),
    );
    assert.deepEqual(results.map(({ status }) => status === "fulfilled"), [true, true, false, true]);
    const search = searchSql(DIALECT, {
      table: "sales",
      where: [{ field: "cents", from: 1 }],
      order: { field: "cents", descending: true },
      limit: 1,
    });
    const plan = await sql.unsafe(
      `EXPLAIN SELECT * FROM muon_kv WHERE ${IS_ALIVE_SQL} AND ${search.sql}`,
      search.parameters,
    );
    assert.match(JSON.stringify(plan), /Index Scan Backward.*Index Cond: \(ROW\((muon\.)?muon_kv_rank/);
  } finally {
    await sql.end();
  }
});

test("nats: published events leave no delete markers", { skip: without("nats") }, async () => {
  await using harness = await suiteOf("nats").create();
  await using nats = await connectNats({ servers: (await serverOf("nats")).address });
  const bucket = await new Kvm(nats).open("muon");
  const marker = () => bucket.get("muon=2Eoutbox.sent");
  await harness.here.commit(
    ["sent", "waiting"].map((id) => ({ key: `muon.outbox/${id}`, value: Uint8Array.of(1) })),
  );
  await harness.here.commit([{ key: "muon.outbox/sent", value: null }]);
  assert.equal((await marker())?.operation, "DEL");
  await harness.advance(3_600_000);
  while (await marker() !== null) {
    assert.equal((await Array.fromAsync(harness.there.list("muon.outbox/"))).length, 1);
  }
  assert.ok(await harness.here.get("muon.outbox/waiting"));
});

test("nats: a watch continues after the server was killed", { skip: without("nats") }, async () => {
  await using harness = await suiteOf("nats").create();
  const server = await serverOf("nats");
  const changes = harness.there.watch("w/")[Symbol.asyncIterator]();
  await changes.next();
  await server.kill();
  await assert.rejects(harness.here.get("w/a"), { status: "unavailable" });
  await server.restart();
  await recovered(() => harness.here.commit([{ key: "w/a", value: Uint8Array.of(1) }]));
  assert.match(JSON.stringify(await changes.next()), /sync.*w\/a/);
});
