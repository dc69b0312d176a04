import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { readCommandLine } from "../process/command_line.ts";
import { createService, type Interceptor } from "../../mod.ts";
import { createVirtualSystem, VirtualClock, VirtualFiles, VirtualNetwork } from "../../testing.ts";
import type { Update } from "./internal/model.ts";
import { MeshMonitor } from "./monitor.ts";

test("nodes are asked once a second however many pages are open, and not at all when none is", async () => {
  // The monitor connects in its first look. That takes more microtasks than the clock waits for by default.
  const clock = new VirtualClock({ settle: () => setImmediate() });
  const shared = { clock, network: new VirtualNetwork(), files: new VirtualFiles(clock) };
  const machine = (pid: number) => createVirtualSystem({ ...shared, seed: pid, pid });
  const service = createService({ system: machine(1), name: "greeter", broker: "memory", logLevel: "error" });
  service.subscribe("a", () => {}, { everyNode: true });
  await service.start();
  const asked: string[] = [];
  const counting: Interceptor = (next) => (invocation) => {
    asked.push(invocation.endpoint);
    return next(invocation);
  };
  await using line = await readCommandLine([], {
    flags: {},
    system: machine(2),
    code: { broker: "memory", callInterceptors: [counting] },
  });
  await using monitor = new MeshMonitor(line);
  const seconds = async (count: number) => {
    for (let second = 0; second < count; second++) await clock.advance(1_000);
    return asked.splice(0).filter((endpoint) => endpoint === "Debug.Stats").length;
  };

  assert.equal(await seconds(5), 0);
  const updates: Update[] = [];
  const pages = [1, 2, 3].map(() => monitor.listen((update) => void updates.push(JSON.parse(update))));
  await seconds(3);
  assert.equal(await seconds(10), 10);
  assert.deepEqual(updates[0]!.nodes!.map(({ service, state }) => [service, state]), [["greeter", "ok"]]);
  assert.equal(updates.at(-1)!.services, undefined, "what has not changed is sent once");
  const checking = updates.flatMap(({ isChecking }) => isChecking ?? []);
  assert.deepEqual(
    [checking[0], checking.at(-1)],
    [true, false],
    "no findings mean nothing until each check has run",
  );
  const late = monitor.listen((update) => void updates.push(JSON.parse(update)));
  assert.equal(updates.at(-1)!.services!.length, 1, "a page that is opened later gets everything");

  for (const page of [...pages, late]) page[Symbol.dispose]();
  await seconds(5);
  assert.equal(await seconds(60), 0);
  await service.stop();
});

test("pages get the failing check of a node with its reason, and not as a label", async () => {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const checks = { database: () => Promise.reject(new Error("no such database")) };
  await using service = createService({
    system,
    name: "greeter",
    broker: "memory",
    logLevel: "error",
    checks,
  });
  await service.subscribe("a", () => {}, { everyNode: true }).start();
  await using line = await readCommandLine([], { flags: {}, system, code: { broker: "memory" } });
  await using monitor = new MeshMonitor(line);
  const first = Promise.withResolvers<string>();
  using _page = monitor.listen(first.resolve);
  const { nodes }: Update = JSON.parse(await first.promise);
  assert.deepEqual(nodes!.map(({ unready, labels }) => [unready, labels]), [[
    "database: no such database",
    {},
  ]]);
});
