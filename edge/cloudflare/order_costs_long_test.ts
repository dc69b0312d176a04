// test: once
/** Counts what a paid order of the tutorial's shop costs on workerd, and compares that with the table in the guide. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";
import { writeShop } from "../../tests/support/tutorial_shop.ts";
import { ROOT } from "../../tools/runtimes.ts";

const WORKER = `import { cloudflare } from "@muon/muon/cloudflare";
import { itemized } from "../tests/fixtures/cloudflare/itemized.ts";
import { Catalog } from "./catalog.ts";
import { Orders } from "./orders.ts";
import web from "./web.ts";

const app = itemized(cloudflare([Catalog, Orders], { web }));
export default app;
export const { MuonObject } = app;`;
/** The rows of the table, in their order. */
const ITEMS = ["tables", "auth", "outbox", "flow", "alarms"];
/** The time after which the alarm at the end of a run's lease has fired, in ms. */
const AFTER_LEASE = 13_000;

async function documentedBill() {
  const page = await readFile(join(ROOT, "docs/reference/cloudflare.md"), "utf8");
  const table = page.split("\n\n").find((text) => text.startsWith("| part of a paid order"));
  const rows = table.split("\n").slice(2).map((line) => line.split("|").slice(2, 4).map(Number));
  const total = rows.pop();
  assert.deepEqual(total, [0, 1].map((column) => rows.reduce((sum, row) => sum + row[column], 0)));
  return Object.fromEntries(rows.map(([requests, written], row) => [ITEMS[row], { requests, written }]));
}

test("a paid order costs what the guide says", async () => {
  await using shop = await writeShop({ "worker.ts": WORKER });
  await using worker = await startWorkers([{
    name: "shop",
    main: `${shop.folder}/worker.ts`,
    ...OBJECTS,
    ...queues("events"),
  }]);
  const headers = { "content-type": "application/json" };
  const request = async (path, input) => {
    const response = await fetch(worker.url + path, {
      headers,
      ...input && { method: "POST", body: JSON.stringify(input) },
    });
    const text = await response.text();
    assert.ok(response.ok, text);
    return text && JSON.parse(text);
  };
  headers.authorization = `Bearer ${await request("/login", { password: "k3Jd9xQ2" })}`;
  const documented = await documentedBill();
  let bill;
  // The first order also pays for the start, and a run that works across a full second looks for due runs once more.
  for (let count = 0; count < 10 && !isDeepStrictEqual(bill, documented); count++) {
    await request("/catalog.Catalog/Add", { id: `${count}`, title: "Dune", cents: 900 });
    await request("/books");
    await sleep(AFTER_LEASE);
    await request("/bill");
    const id = await request("/orders", { book: `${count}` });
    await sleep(AFTER_LEASE);
    await request(`/orders/${id}/payment`, {});
    await sleep(AFTER_LEASE);
    bill = await request("/bill");
    assert.equal((await request(`/orders/${id}`)).state, "paid");
  }
  assert.deepEqual(bill, documented);
});
