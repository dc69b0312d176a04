/** The path of a store's or a broker's file may contain symbolic links. */
// test: every runtime
// test: posix
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { connect, createService, SILENT, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { keepAlive } from "../../support/keep_alive.ts";

const counters = kv("counters", z.number());
const counted = topic("counted", z.number());
const FILES = ["kv.db", "events.db"];

/** Makes a folder `shared`, and links that lead to its files before these exist. */
function linksToShared(t) {
  const root = mkdtempSync(join(tmpdir(), "muon-links-"));
  t.after(() => rmSync(root, { recursive: true }));
  for (const folder of ["shared/inner", "release"]) mkdirSync(join(root, folder), { recursive: true });
  symlinkSync("shared", join(root, "volume"));
  symlinkSync("shared/inner", join(root, "inner"));
  for (const file of FILES) symlinkSync(`../volume/${file}`, join(root, "release", file));
  return root;
}

function optionsIn(folder, { store = "sqlite", namespace } = {}) {
  const settings = { kv: `${store}:${folder}/kv.db` };
  const broker = `sqlite:${folder}/events.db`;
  return { registry: "memory", transport: "memory", broker, settings, namespace, log: SILENT };
}

const WAYS = { "a linked folder": "volume", "a linked file": "release", "a link and ..": "inner/.." };

for (const [way, folder] of Object.entries(WAYS)) {
  for (const variant of [{}, { namespace: "shop" }, { store: "deno" }]) {
    test(`${way} leads to the same data as the real path, with ${JSON.stringify(variant)}`, async (t) => {
      using _ = keepAlive();
      const root = linksToShared(t);
      const received = [];
      await using linked = await connect(optionsIn(`${root}/${folder}`, variant));
      await linked.use(counters).set("visits", 1);
      await using direct = createService({ ...optionsIn(`${root}/shared`, variant), name: "mailer" })
        .subscribe(counted, (count) => void received.push(count), { queue: "mailer" });
      await direct.start();
      assert.equal(await direct.use(counters).update("visits", (count) => count + 10), 11);
      assert.equal(await linked.use(counters).update("visits", (count) => count + 10), 21);
      await linked.publish(counted, 1);
      await linked.use(counters).set("visits", 2, { publish: event(counted, 2) });
      await until(() => received.length === 2);
      assert.deepEqual(readdirSync(join(root, "release")).sort(), FILES.toSorted());
    });
  }
}

test("a write through a link wakes a watcher of the real path", async (t) => {
  using _ = keepAlive();
  const root = linksToShared(t);
  const [linked, direct] = ["release", "shared"].map((folder) => openSqlite(join(root, folder, "kv.db")));
  let isAwake = false;
  using _watch = direct.watch(() => isAwake = true);
  await until(() => (linked.notify(), isAwake));
  for (const database of [linked, direct]) database.close();
});

test("a file outlasts the link to it, and is replaced if the link leads to another file", (t) => {
  const root = linksToShared(t);
  const link = join(root, "release/kv.db");
  const [database, other] = [openSqlite(link), openSqlite(join(root, "other.db"))];
  rmSync(link);
  assert.equal(database.replaced(), false);
  symlinkSync("../other.db", link);
  assert.equal(database.replaced(), true);
  for (const one of [database, other]) one.close();
});

test("a namespace keeps the file that it has beside a link", async (t) => {
  using _ = keepAlive();
  const root = linksToShared(t);
  const options = optionsIn(`${root}/release`, { namespace: "shop" });
  rmSync(join(root, "release/kv.db"));
  {
    await using before = await connect(options);
    await before.use(counters).set("visits", 1);
  }
  symlinkSync("../shared/kv.db", join(root, "release/kv.db"));
  await using after = await connect(options);
  assert.equal(await after.use(counters).get("visits"), 1);
  assert.equal(existsSync(join(root, "shared/shop/kv.db")), false);
});
