import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import * as z from "zod";
import { createService, jsonLogger } from "../../mod.ts";
import * as os from "../../os/mod.ts";
import { inMemory, replace } from "../../testing.ts";

const pool = { name: "pool", open: () => ({}), ready() {} };
const above = (name, ...below) => ({ name, open: ({ use }) => below.map(use) });
const db = above("db", pool);

async function warningsOf(...uses) {
  const lines = [];
  const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
  await using service = createService({ ...inMemory({ isolated: true }), log, name: "shop", uses });
  await service.start();
  return lines.filter((line) => line.includes("never asked")).map(JSON.parse)
    .map(({ resource, usedBy }) => `${resource} below ${usedBy}`);
}

test("the start warns once of a ready below listed resources that have none, and does not call it", async () => {
  const unasked = { ...pool, ready: assert.fail };
  assert.deepEqual(await warningsOf(above("db", unasked), above("reports", unasked)), ["pool below db"]);
});

test("the warning also finds a resource that is further below, or is used after an await", async () => {
  assert.deepEqual(await warningsOf(above("repository", db)), ["pool below repository"]);
  const late = { name: "late", open: ({ use }) => Promise.resolve().then(() => use(pool)) };
  assert.deepEqual(await warningsOf(late), ["pool below late"]);
});

test("there is no warning if the resource is listed or replaced, or lies below another ready", async () => {
  assert.deepEqual(await warningsOf(db, pool), []);
  assert.deepEqual(await warningsOf(db, replace(pool, {})), []);
  assert.deepEqual(await warningsOf(db, replace(db, [])), []);
  assert.deepEqual(await warningsOf({ ...db, ready() {} }), []);
  assert.deepEqual(await warningsOf(above("repository", { ...db, ready() {} })), ["db below repository"]);
});

test("there is no warning for muon's own resources", async () => {
  const Row = z.object({ n: z.number().default(0) });
  const resources = [
    ...Object.values(os).filter((value) => typeof value?.open === "function"),
    os.kv("notes", Row),
    os.table("rows", Row),
    os.config("shop", Row),
    os.lock("import"),
    os.livePolicy(),
    os.outbox({ name: "sql", open: () => new DatabaseSync(":memory:") }),
  ];
  assert.deepEqual(await warningsOf(above("all", ...resources)), []);
});
