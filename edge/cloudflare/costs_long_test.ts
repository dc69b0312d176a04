// test: once
/** Counts calls, rows and messages on workerd, and compares them with the table in the reference. */
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { ISOLATE_CACHE_TTL } from "../../os/shared/recent.ts";

const SHOP = { name: "shop", main: "tests/fixtures/cloudflare/metered.ts", ...OBJECTS, ...queues("events") };

async function documentedCosts() {
  const page = await readFile(join(ROOT, "docs/reference/cloudflare.md"), "utf8");
  const section = page.split("\n\n").find((text) => text.startsWith("| operation "));
  return Object.fromEntries(
    section.match(/^\|.*/gm).slice(2).map((line) => {
      const [operation, ...counts] = line.split("|").slice(1, -1).map((cell) => cell.trim());
      const [calls, alarms, read, written, messages] = counts.map(Number);
      return [operation, { calls, alarms, read, written, messages }];
    }),
  );
}

async function measure({ url, output }, path, token) {
  const response = await fetch(url + path, { headers: token ? { authorization: `Bearer ${token}` } : {} });
  assert.equal(response.status, 200, `${path}: ${output()}`);
  return await response.json();
}

test("each operation costs what the reference says", async () => {
  const state = await mkdtemp(join(tmpdir(), "muon-costs-"));
  await using stack = new AsyncDisposableStack();
  stack.defer(() => rm(state, { recursive: true, force: true }));
  {
    await using earlier = await startWorkers([SHOP], state);
    for (const name of ["fill", "set", "find", "publishLater"]) await measure(earlier, `/run/${name}`);
  }
  const shop = stack.use(await startWorkers([SHOP], state));
  const costOf = async (name) => (await measure(shop, `/run/${name}`)).total;
  const costs = {};
  const start = await measure(shop, "/run/nothing");
  costs["the start of an isolate, before its first response"] = start.beforeResponse;
  costs["after that response, for each job"] = start.total;
  costs["`set`, after the object has slept"] = await costOf("set");
  costs["`get`"] = await costOf("get");
  costs["`set`"] = await costOf("set");
  costs["`update`"] = await costOf("update");
  costs["`set` with an event"] = await costOf("setWithEvent");
  costs["`publish`"] = await costOf("publish");
  costs["`publish` for later"] = await costOf("publishLater");
  costs["`find` of one row, the first in an isolate"] = await costOf("find");
  costs["`find` of one row, by an index"] = await costOf("find");
  costs["acquiring and releasing a free lock"] = await costOf("lock");

  const { output: token } = await measure(shop, "/run/login");
  costs["`allow` in a new isolate, after the object has slept"] =
    (await measure(shop, "/guarded", token)).total;
  costs["`allow` in a new isolate"] = (await measure(shop, "/guarded?new", token)).beforeResponse;
  await costOf("config");
  for (let count = 0; count < 20; count++) await costOf("set");
  await sleep(ISOLATE_CACHE_TTL + 100);
  costs["`allow`, once in 2 seconds in each isolate"] = (await measure(shop, "/guarded", token)).total;
  costs["`config`, once in 2 seconds in each isolate"] = await costOf("config");
  await costOf("login");
  costs["`issue` of a token"] = await costOf("login");
  costs["`revoke` of a token"] = (await measure(shop, "/run/logout", token)).total;
  const refused = await fetch(`${shop.url}/guarded`, { headers: { authorization: `Bearer ${token}` } });
  assert.equal((await refused.json()).output.status, "unauthenticated");
  await measure(shop, "/?job");
  costs["a run of a job"] = (await measure(shop, "/?job")).total;
  assert.deepEqual(await costOf("getAndWait"), costs["`get`"], "a long request makes no further calls");
  assert.deepEqual(costs, await documentedCosts());
});
