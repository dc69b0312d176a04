/** Store and broker move to another PostgreSQL server by logical replication, which copies no sequences. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "../../../engines/postgres/test_support/brokers.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { pgDump, psql, psqlScript } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { mirror, openStore } from "../../support/engines.ts";

/** Changes the rows of all tables. Returns the revision of its write. */
async function work(url: string, round: number): Promise<number> {
  await using store = await openStore(url);
  await using broker = await open(url, { retention: 60_000 + round });
  await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
  await broker.publish("t", messageOf("now"));
  await broker.publish("t", messageOf("later"), { at: Date.now() + 50 });
  await psql({ url }, "SELECT muon_publish('t', '1')");
  await until(() => broker.deadLetters.size === 3 * round);
  const values = await mirror(store.kv, "a/");
  const revision = await store.kv.commit([{ key: "a/b", value: utf8(`${round}`) }]);
  await until(() => values.get("a/b") === `${round}`);
  return revision!;
}

test("store and broker work under a publication of all tables, and then on its subscriber", {
  skip: without("postgres"),
}, async () => {
  await using source = await startServer("postgres", { args: ["-c", "wal_level=logical"] });
  await using target = await startServer("postgres");
  await psql(source, "CREATE PUBLICATION everything FOR ALL TABLES");
  await work(source.url, 1);
  await psqlScript(target, await pgDump(source, "--schema-only", "--no-publications"));
  await psql(target, `CREATE SUBSCRIPTION moving CONNECTION '${source.url}' PUBLICATION everything`);
  await until(
    async () => await psql(target, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel") === "t",
    {
      despiteErrors: true,
    },
  );
  const revision = await work(source.url, 2);
  await until(async () => await psql(target, "SELECT max(revision) FROM muon_kv") === `${revision}`, {
    despiteErrors: true,
  });
  await psql(target, "DROP SUBSCRIPTION moving");
  assert.ok(await work(target.url, 3) > revision);
  assert.equal(await psql(target, "SELECT count(*) FROM muon_events"), "9");
});
