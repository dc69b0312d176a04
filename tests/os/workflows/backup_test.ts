/** The runs of workflows in real stores: backups, moves, and stores that nodes do not share. */
// test: once
// test: programs
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { createService, SILENT, system } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { kv, workflows } from "../../../os/mod.ts";
import { MemoryKv } from "../../../os/store/drivers/memory.ts";
import { definePlugin } from "../../../plugin.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { runMuon } from "../../support/command.ts";
import { shopWith } from "../../support/worlds/workflow_world.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-runs-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const OPTIONS = { registry: "memory", broker: "memory" };
const muon = (line, more) => runMuon(`store ${line}`, { code: { ...OPTIONS, ...more } });

/** Starts a node whose runs charge, one at a time, and then wait for a signal. */
async function startShop(url, charged = []) {
  const Shop = shopWith(async (_, flow) => {
    await flow.step("charge", () => charged.push(flow.id));
    return (await flow.wait("delivery", "go")).data;
  }, { signals: { go: z.string() }, limit: { by: () => "all", runs: 1 } });
  const service = createService({ ...OPTIONS, log: SILENT, settings: { kv: url } }).handle(Shop);
  await service.start();
  return Object.assign(service, { order: workflows(service, "shop").order });
}

test("runs in a Redis of their own continue in SQLite, although the backup lacks their queue", {
  skip: without("redis"),
}, async () => {
  await using redis = await startServer("redis");
  const urls = `memory:,muon.flow=${redis.url}`;
  const charged = [];
  {
    await using shop = await startShop(urls, charged);
    for (const id of ["a", "b"]) await shop.order(id).start();
    await shop.order("b").send("go", "early");
    await until(async () => (await shop.order("a").status()).state === "waiting");
    // A scan may miss a key that is written while it runs.
    const store = await shop.use(stores).of("muon.flow").open();
    for await (const { key } of store.list("muon.flow/queue/")) await store.commit([{ key, value: null }]);
    assert.match(await muon(`backup ${folder}/runs.jsonl --kv ${urls}`), /several stores/);
    await muon(`backup ${folder}/runs.jsonl ${redis.url}`);
  }
  assert.match(
    await muon(`restore ${folder}/runs.jsonl sqlite:${folder}/new.db`),
    /shop order .* mended\n\d+ entries/,
  );
  await using shop = await startShop(`sqlite:${folder}/new.db`, charged);
  await shop.order("a").send("go", "late");
  assert.deepEqual([await shop.order("a").result(), await shop.order("b").result()], ["late", "early"]);
  assert.deepEqual(charged, ["a", "b"]);
});

test("a run of an account that has restarted and waits for a child goes on after a restore", async () => {
  const start = async (url) => {
    const Shop = shopWith(async (total, flow) => {
      const { data } = await flow.wait("next", "go");
      return total === 0
        ? flow.restart(data)
        : total + data + await flow.call("parcel", "pack", 0, { id: "p" });
    }, {
      signals: { go: z.number() },
      perAccount: true,
      pack: {
        method: async (_, flow) => (await flow.wait("packed", "go")).data,
        options: { signals: { go: z.number() } },
      },
    });
    const service = createService({ ...OPTIONS, log: SILENT, settings: { kv: url } }).handle(Shop);
    await service.start();
    const { order, pack } = workflows(service, "shop");
    return Object.assign(service, { run: order("1", { account: "ada" }), child: pack("p") });
  };
  {
    await using shop = await start(`sqlite:${folder}/family.db`);
    await shop.run.start(0);
    for (const data of [1, 20]) await shop.run.send("go", data, { idempotencyKey: `${data}` });
    await until(async () => (await shop.run.status()).open[0]?.child !== undefined);
  }
  await muon(`backup ${folder}/family.jsonl sqlite:${folder}/family.db`);
  assert.match(await muon(`restore ${folder}/family.jsonl sqlite:${folder}/family_2.db`), /^\d+ entries/);
  await using shop = await start(`sqlite:${folder}/family_2.db`);
  await shop.run.send("go", 1, { idempotencyKey: "1" });
  await shop.child.send("go", 300);
  assert.deepEqual([await shop.run.result(), (await shop.run.status()).unread], [321, []]);
});

test("a target that cannot keep workflows is refused before any write, and --buckets divides the entries", async () => {
  const source = `sqlite:${folder}/all.db`;
  {
    await using shop = await startShop(source);
    await shop.use(kv("carts", z.int())).set("ada", 1);
    await shop.order("a").start();
  }
  const written = [];
  const create = ({ system }) => {
    const store = new MemoryKv(system);
    const commit = store.commit.bind(store);
    return Object.assign(store, {
      can: { ...store.can, ranges: false },
      commit: (steps) => (written.push(...steps.map(({ key }) => key.split("/")[0])), commit(steps)),
    });
  };
  const plain = { plugins: [definePlugin({ kind: "kv", name: "plain", create })] };
  const copy = `copy ${source} plain: --allow_lower_tokens`;
  assert.match(await muon(copy, plain), /cannot keep workflows.*--except muon.flow/);
  assert.deepEqual(written, []);
  await muon(`${copy} --except muon.flow`, plain);
  assert.deepEqual([written.includes("carts"), written.includes("muon.flow")], [true, false]);

  assert.match(await muon(`copy ${source} sqlite:${folder}/own.db --buckets muon.flow`), /^\d+ entries/);
  await using shop = await startShop(`sqlite:${folder}/own.db`);
  assert.equal(await shop.use(kv("carts", z.int())).get("ada"), undefined);
  await shop.order("a").send("go", "moved");
  assert.equal(await shop.order("a").result(), "moved");
});

test("a node fails if its workflow would use another default store than that of a running node", async () => {
  const real = await system();
  const shared = { registry: "file", registryAddress: join(folder, "nodes"), broker: "memory" };
  await using nodes = new AsyncDisposableStack();
  const start = (host) => {
    const platform = { ...real.platform, stateDirectory: join(folder, host) };
    return nodes.use(createService({ ...shared, log: SILENT, system: { ...real, platform } })).handle(
      shopWith(() => {}),
    ).start();
  };
  await start("a");
  await start("a");
  await assert.rejects(start("b"), /node of shop at .* another host or user.* MUON_KV/);
});
