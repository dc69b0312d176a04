/** An operator finds and retries the failed runs that eefecb9 has stored, which are in no index. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";
import { releaseIn } from "./release.ts";
import { startOrders } from "../../support/failing_orders.ts";
import { release } from "../../support/releases.ts";
import { serverOrSkip } from "../../support/server.ts";

const ORDERS = "tests/support/failing_orders.ts";
const MENDED = "tests/fixtures/releases/mended_orders.ts";
const old = release("eefecb9");
const postgres = await serverOrSkip("postgres");

/** Returns functions that start a node, and run a command, with the code in a folder. */
function cluster(store) {
  // In that release, a fault fails a run without the option.
  writeFileSync(
    join(old.folder, ORDERS),
    readFileSync(join(ROOT, ORDERS), "utf8").replace(', onFault: "fail"', ""),
  );
  const home = mkdtempSync(join(old.folder, "home-"));
  const registryAddress = join(home, "registry");
  const kv = store ?? `sqlite://${join(home, "kv.db")}`;
  const env = { MICRO_REGISTRY: "file", MICRO_REGISTRY_ADDRESS: registryAddress, MICRO_BROKER: "memory" };

  async function node(folder, hasTypo) {
    const { createService, SILENT } = await releaseIn(folder);
    const { FailingOrders } = await import(pathToFileURL(join(folder, ORDERS)).href);
    const orders = Object.assign(new FailingOrders(), { hasTypo });
    const options = { registry: "file", registryAddress, broker: "memory", log: SILENT, settings: { kv } };
    const service = createService(options).handle(orders);
    await service.start();
    return Object.assign(service, { orders });
  }

  async function muon(line, folder = ROOT) {
    const began = Date.now();
    await using command = spawnOn(currentRuntime(), join(folder, "toolkit/cli/muon.ts"), {
      args: line.split(" "),
      env,
    });
    const code = await command.exited;
    return { code, text: command.stdout + command.stderr, ms: Date.now() - began };
  }

  const hasEnded = (count, folder = old.folder) =>
    until(async () => {
      const { text } = await muon("workflows orders fulfil --state failed --first 1000 --json", folder);
      return JSON.parse(text).runs.length === count;
    });
  return { kv, env, node, muon, hasEnded };
}

for (const signal of ["SIGKILL", "SIGTERM"]) {
  test(
    `all runs are retried although the node that serves the command gets ${signal}`,
    { skip: old.skip },
    async () => {
      const { kv, env, node, muon, hasEnded } = cluster();
      {
        await using released = await node(old.folder, true);
        await startOrders(released, { fails: 900 });
        await hasEnded(900);
      }
      await using stack = new AsyncDisposableStack();
      const nodes = [1, 2].map(() =>
        stack.use(spawnOn(currentRuntime(), MENDED, { env: { ...env, MUON_KV: kv } }))
      );
      await Promise.all(nodes.map((one) => one.ready(/orders/)));
      const retrying = muon("workflows retry orders fulfil --state failed --yes --json");
      const serving = await until(() =>
        nodes.find(({ stderr }) => stderr.includes("an operator has changed"))
      );
      await serving.stop(signal);
      const { code, text } = await retrying;
      assert.equal(code, 0, text);
      const { done, skipped } = JSON.parse(text.split("\n")[0]);
      assert.equal(done + skipped, 900);
      assert.match(nodes.find((one) => one !== serving).stderr, /an operator has changed/);
      await hasEnded(0, ROOT);
    },
  );
}

for (const [name, store] of Object.entries({ sqlite: {}, postgres })) {
  test(`on ${name}, 500 failed runs of eefecb9 among 100,000 are counted and retried in seconds`, {
    skip: old.skip || store.skip,
    timeout: 180_000,
  }, async (t) => {
    const { kv: url, node, muon, hasEnded } = cluster(store.url);
    {
      await using released = await node(old.folder, false);
      await startOrders(released, { blocks: 1 });
      await until(() => released.orders.shipped.length === 1);
      released.orders.hasTypo = true;
      await startOrders(released, { fails: 500 });
      await hasEnded(500);
    }
    await using opened = await old.openStore(url);
    const { value } = await opened.kv.get("muon.flow/run/orders/fulfil/blocks-1");
    for (let n = 0; n < 100_000; n += 100) {
      const keys = Array.from({ length: 100 }, (_, at) => `muon.flow/run/orders/fulfil/done-${n + at}`);
      await opened.kv.commit(keys.map((key) => ({ key, value })));
    }
    await using current = await node(ROOT, false);
    const lines = {
      "workflows": /500 {2}in the step "ship"/,
      "doctor": /500 failed runs/,
      "workflows orders fulfil --state failed": /fails-1 /,
      "workflows retry orders fulfil --step ship --yes": /Retried 500 of 500/,
    };
    for (const [line, expected] of Object.entries(lines)) {
      const { text, ms } = await muon(line);
      assert.match(text, expected);
      assert.ok(ms < 30_000);
      t.diagnostic(`muon ${line}: ${ms} ms`);
    }
    await until(() => current.orders.shipped.length === 500);
    assert.deepEqual(current.orders.charged, []);
  });
}
