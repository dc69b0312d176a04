/** The guide to Deno Deploy says how many statements the tutorial's shop sends while it has no visitors. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { psql } from "../../tools/servers/postgres.ts";
import { startServer } from "../../tools/servers/server.ts";
import { spawnInstance } from "../support/deno_deploy.ts";
import { blockWith } from "../support/project.ts";
import { ENTRIES } from "../support/suites/edge_shop.ts";
import { writeShop } from "../support/tutorial_shop.ts";

/** Polls that are due together may miss each other on a busy machine. */
const TOLERANCE = 1.25;

test("an idle minute and a cold call of the cron job cost what the guide says", {
  skip: without("postgres"),
  timeout: 300_000,
}, async (context) => {
  await using server = await startServer("postgres", { args: ["-c", "log_statement=all"] });
  await using shop = await writeShop({
    ...ENTRIES,
    "deploy.ts": ENTRIES["deploy.ts"].replace(", Stock, Chores]", "]"),
  });
  const start = async () => {
    const env = { DENO_DEPLOY: "true", DATABASE_URL: server.url };
    const instance = await spawnInstance("deploy.ts", { env, cwd: join(ROOT, shop.folder) });
    await instance.started();
    return instance;
  };
  const count = async (work) => {
    const before = server.output.length;
    await work();
    return server.output.slice(before).match(/LOG: +(statement|execute)/g).length;
  };
  await using running = await start();
  // The first sweep of the broker comes after a minute, and the next ones come rarely.
  await sleep(65_000);
  const minute = await count(() => Promise.all([running.wake(), sleep(60_000)]));
  const connections = await psql(
    server,
    "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'muon'",
  );
  await running.sleep();
  const call = await count(async () => {
    await using woken = await start();
    await woken.wake();
    await woken.sleep();
  });

  context.diagnostic(JSON.stringify({ minute, call, connections }));
  const [ofMinute, ofCall] = (await blockWith("docs/guides/deno_deploy.md", "statements")).match(/^\d+/gm);
  assert.ok(minute <= ofMinute * TOLERANCE, `${minute} statements a minute`);
  assert.ok(call <= ofCall * TOLERANCE, `${call} statements for a call`);
  assert.equal(connections, "2");
});
