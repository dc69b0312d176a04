/** The Worker of the guide to Drizzle runs in wrangler, on a real PostgreSQL. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { psql } from "../../tools/servers/postgres.ts";
import { ShopProject } from "../support/drizzle_project.ts";
import { ownedDatabase } from "../support/sql_databases.ts";
import { offline } from "../support/wrangler.ts";

const DEV =
  "node_modules/.bin/wrangler dev --ip 127.0.0.1 --port 0 --inspector-ip 127.0.0.1 --inspector-port 0";

test("a Worker saves a customer, and its subscriber gets the event", {
  skip: without("postgres"),
  timeout: 600_000,
}, async () => {
  await using database = await ownedDatabase("postgres");
  await using shop = await ShopProject.create("node");
  const env = offline(shop.project);
  await shop.sh("npm install --save-dev wrangler@4", { env });
  await shop.copyFromExample("worker.ts", "wrangler.jsonc");
  await shop.write(".dev.vars", `MUON_SQL=${database.url}\n`);
  await shop.script("migrate", { env: { MUON_SQL: database.url } });

  await using stack = new AsyncDisposableStack();
  // If wrangler is killed, its processes stay.
  const worker = stack.adopt(shop.start(DEV, { env }), async (dev) => void await dev.stop());
  const [, url] = await worker.ready(/Ready on (http:\/\/[\d.:]+)/);
  const register = () =>
    fetch(`${url}/shop/register`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ email: "ada@example.com", name: "Ada" }),
    });
  const response = await register();
  assert.equal(response.status, 200, await response.text() + worker.stdout + worker.stderr);
  assert.equal((await register()).status, 409);
  await until(async () => await psql(database, "SELECT credit FROM customers") === "500", {
    state: () => worker.stdout + worker.stderr,
  });
  // wrangler itself warns that it runs no cron trigger.
  assert.doesNotMatch(worker.stdout + worker.stderr, /\b(warn|error)\b/i);
});
