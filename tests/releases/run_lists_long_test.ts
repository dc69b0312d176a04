/** Lists of runs beside processes of the last release: in an upgrade under load, after a rollback, and after a copy. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createService, definitionOf, SILENT } from "../../mod.ts";
import { workflows } from "../../os/mod.ts";
import { joinResponseMessages } from "../../os/workflow/inspect/messages.ts";
import { decodeRunRecord, encodeRunRecord, isQueued } from "../../os/workflow/store/run_record.ts";
import { idOfKey } from "../../os/workflow/store/keys.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { without } from "../../tools/programs.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import { FailingOrders } from "../support/failing_orders.ts";
import { spawnOn } from "../support/processes.ts";
import { lastRelease } from "../support/releases.ts";

const BUSY = "tests/fixtures/releases/busy_orders.ts";
const ENV = { MICRO_REGISTRY: "memory", MICRO_BROKER: "memory" };
const FILTERS = [undefined, "waiting", "done", "failed", "canceled"]
  .flatMap((state) => [false, true].map((latest) => ({ state, latest })));
const old = lastRelease();

/** Starts a process of a release, which writes runs until it is killed. */
async function busyNode({ folder }, kv, name) {
  for (const file of [BUSY, "tests/support/failing_orders.ts"]) cpSync(join(ROOT, file), join(folder, file));
  const node = spawnOn(currentRuntime(), join(folder, BUSY), { env: { ...ENV, MUON_KV: kv, NAME: name } });
  await node.ready(/busy/);
  return { [Symbol.asyncDispose]: () => node.stop("SIGKILL") };
}

/** Starts a node of this source. */
async function currentNode(kv) {
  const orders = Object.assign(new FailingOrders(), { hasTypo: false });
  const service = createService({ ...inMemory(), log: SILENT, settings: { kv } }).handle(orders);
  await service.start();
  const scheduler = service.use(definitionOf(FailingOrders).jobs[0].scheduler);
  const { dependencies: { runs }, worker: { index } } = await scheduler.engineOf("orders");
  const inspector = await scheduler.inspectorOf("orders");
  const ask = (request) => joinResponseMessages(inspector.respond(JSON.parse(JSON.stringify(request))));
  const heads = async () =>
    new Map(
      (await runs.list(runs.keys.of("run"), { limit: 100_000 })).map((
        { key, value, revision },
      ) => [idOfKey(key), { ...decodeRunRecord(value), revision }]),
    );

  /** Each run that has not changed while a list was read must be in that list if it fits, and in its place. */
  async function checkLists() {
    for (const { state, latest } of FILTERS) {
      const before = await heads();
      const ids = [];
      for (let after;;) {
        const page = await ask({ action: "list", state, latest, after, limit: 120 });
        ids.push(...page.runs.map(({ id }) => id));
        if ((after = page.next) === undefined) break;
      }
      const same = [...await heads()].filter(([id, { revision }]) => before.get(id)?.revision === revision);
      // A run that a signal or a cancellation has made due is listed as queued, until a node takes it.
      const fits = (head) => state === undefined || head.state === state && !isQueued(head, Date.now());
      const expected = same.filter(([, head]) => fits(head)).sort(([, a], [, b]) =>
        latest ? b.started - a.started : 0
      ).map(([id]) => id);
      const stable = new Set(same.map(([id]) => id));
      assert.notEqual(expected.length, 0);
      assert.deepEqual(ids.filter((id) => stable.has(id)), expected, `${state}, latest: ${latest}`);
    }
  }

  return {
    runs,
    ask,
    fulfil: workflows(service, "orders").fulfil,
    /** Checks the lists at once, and again when they come from the index. */
    async check() {
      await checkLists();
      await until(() => index.update(), { what: "the complete index" });
      await checkLists();
      assert.ok(await index.update());
    },
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

async function muon({ folder }, args) {
  await using command = spawnOn(currentRuntime(), join(folder, "toolkit/cli/muon.ts"), { args, env: ENV });
  assert.equal(await command.exited, 0, command.stderr);
}

for (const store of ["sqlite", "postgres", "mariadb", "redis", "etcd"]) {
  const options = { skip: old.skip || (store !== "sqlite" && without(store)), timeout: 240_000 };
  test(
    `on ${store}, lists are right beside ${old.commit}, after a rollback and after a copy`,
    options,
    async () => {
      const folder = mkdtempSync(join(old.folder, "lists-"));
      await using server = store === "sqlite" ? undefined : await startServer(store);
      const kv = server?.url.replace(/^http:/, "etcd:") ?? `sqlite:${folder}/kv.db`;
      {
        await using _released = await busyNode(old, kv, "first");
        await using current = await currentNode(kv);
        // More runs than one round compares.
        for (let n = 0; n < 60; n++) {
          await Promise.all(
            [...Array(10).keys()].map((m) => current.fulfil(`own-${n}-${m}`).start(m ? "fails" : "waits")),
          );
        }
        await current.check();
      }
      {
        await using _rolledBack = await busyNode(old, kv, "second");
      }
      {
        await using current = await currentNode(kv);
        await current.check();
        await using _late = await busyNode(old, kv, "third");
        await current.check();
      }
      // The command of the release copies the index and its position.
      const copy = `sqlite:${folder}/copy.db`;
      await muon(old, ["store", "backup", join(folder, "backup"), "--kv", kv]);
      await muon(old, ["store", "restore", join(folder, "backup"), "--kv", copy]);
      await using copied = await currentNode(copy);
      await copied.check();
    },
  );
}

test(
  `after a rollback, ${old.commit} deletes the runs that this source has ended`,
  { skip: old.skip },
  async () => {
    const kv = `sqlite:${mkdtempSync(join(old.folder, "expiry-"))}/kv.db`;
    {
      await using current = await currentNode(kv);
      await current.fulfil("old").start("fails");
      await current.fulfil("old").result();
    }
    await using opened = await old.openStore(kv);
    // The run ended long ago. Its due key keeps the value that this source has written.
    const [due] = await Array.fromAsync(opened.kv.list("muon.flow/due/"));
    const head = await opened.kv.get("muon.flow/run/orders/fulfil/old");
    await opened.kv.commit([
      { key: head.key, value: encodeRunRecord({ ...decodeRunRecord(head.value), ended: 1, due: 2 }) },
      { key: due.key, value: null },
      { key: due.key.replace(/\d{16}/, "2".padStart(16, "0")), value: due.value },
    ]);
    await using _released = await busyNode(old, kv, "later");
    await until(async () => await opened.kv.get(head.key) === undefined, { what: "the deletion" });
  },
);
