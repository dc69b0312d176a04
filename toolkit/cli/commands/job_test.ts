import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Service } from "../../../mod.ts";
import { Every } from "../../../os/mod.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { createVirtualSystem, inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";

function world() {
  const system = createVirtualSystem();
  const code = { ...inMemory(), system, registry: createMemoryRegistry({ system }) };
  const runs = [];
  function node(version, work = () => {}, options = {}) {
    @Service("shop")
    class Shop {
      @Every("0 0 29 2 *")
      async report() {
        runs.push(version);
        await work();
      }
    }
    return createService({ ...code, log: SILENT, version, ...options }).handle(Shop);
  }
  return { code, runs, node, runJob: (flags = "") => runMuon(`job shop report ${flags}`.trim(), { code }) };
}

test("a job runs on the newest version that is ready", async () => {
  const { runs, node, runJob } = world();
  await using stack = new AsyncDisposableStack();
  const checks = { database: () => Promise.reject(new Error("down")) };
  for (const service of [node("1.0.0"), node("2.0.0"), node("3.0.0", undefined, { checks })]) {
    await stack.use(service).start();
  }
  assert.match(await runJob(), /is done/);
  assert.deepEqual(runs, ["2.0.0"]);
});

test("a job runs by the name that muon get prints", async () => {
  const { code, runs, node } = world();
  await using service = node("1.0.0");
  await service.start();
  const [name] = (await runMuon("get shop", { code })).match(/\S*report/);
  assert.match(await runMuon(`job shop ${name}`, { code }), /shop report is done/);
  assert.deepEqual(runs, ["1.0.0"]);
});

test("a node that is still starting leaves the job to another node", async () => {
  const { code: { registry }, runs, node, runJob } = world();
  await using old = node("1.0.0");
  await old.start();
  const [written, confirmed] = [Promise.withResolvers(), Promise.withResolvers()];
  const register = registry.register.bind(registry);
  registry.register = (...record) => register(...record).then(written.resolve).then(() => confirmed.promise);
  await using starting = node("2.0.0");
  const start = starting.start();
  await written.promise;
  const printed = await runJob().finally(confirmed.resolve);
  await start;
  assert.match(printed, /is done/);
  assert.deepEqual(runs, ["1.0.0"]);
});

test("a job whose result is unknown runs on no other node", async () => {
  const { code, runs, node, runJob } = world();
  const end = Promise.withResolvers();
  await using stack = new AsyncDisposableStack();
  for (const version of ["1.0.0", "2.0.0"]) await stack.use(node(version, () => end.promise)).start();
  const printed = runJob("--timeout 1s").finally(end.resolve);
  await until(() => runs.length > 0);
  await code.system.clock.advance(1_500);
  assert.match(await printed, /may still be running: muon logs shop/);
  assert.deepEqual(runs, ["2.0.0"]);
});
