/** The store `postgres` on a hosted plan. */
// test: once
import assert from "node:assert/strict";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { put, testHostedStore } from "../../../tests/support/suites/hosted_stores.ts";

const hostedTest = testHostedStore("postgres");

hostedTest(
  "a write that exceeds statement_timeout has not happened, and its connection stays",
  async (database) => {
    await using store = await openStore(`${database.url}?statement_timeout=500`);
    await store.kv.commit(put("a"));
    await using other = await database.connect();
    await other.run("BEGIN; SELECT FROM muon_kv FOR UPDATE");
    await assert.rejects(store.kv.commit(put("a", "2")), {
      status: "unavailable",
      message: /statement timeout$/,
    });
    const older = await other.run(
      "SELECT FROM pg_stat_activity WHERE usename = 'shop' AND backend_start < now()",
    );
    assert.ok(older.length > 0);
  },
);

hostedTest("a write that meets the end of an idle session is repeated", async ({ url, server, run }) => {
  const link = await breakableLink(server.port);
  try {
    await using store = await openStore(
      `${url.replace(server.address, link.address)}?idle_session_timeout=1000`,
    );
    await store.kv.commit(put("a"));
    const busy = `SELECT FROM pg_stat_activity
      WHERE usename = 'shop' AND (state <> 'idle' OR state_change > now() - interval '300 ms')`;
    await until(async () => (await run(busy)).length === 0, { despiteErrors: true });
    link.freeze();
    await until(async () => (await run("SELECT FROM pg_stat_activity WHERE usename = 'shop'")).length === 0, {
      despiteErrors: true,
    });
    const writing = store.kv.commit(put("b"));
    setTimeout(link.thaw, 20);
    assert.ok(await writing);
  } finally {
    link.kill();
  }
});
