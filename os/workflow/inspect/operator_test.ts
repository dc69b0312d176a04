import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { replay } from "../../../testing.ts";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { away, DAY, MINUTE, never, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { workflowCallOf } from "../../mod.ts";
import { encode } from "../replay/journal_entries.ts";
import { joinResponseMessages } from "./messages.ts";

const messagesOf = (world, request) =>
  debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request });
const ask = async (world, request) => await joinResponseMessages(await messagesOf(world, request));
const sleeps = (isBroken, flow) => isBroken ? assert.fail("a bug") : flow.sleep("a day", DAY);

test("the owner passes the guards of a workflow, and a stranger gets nothing", async () => {
  await using world = new WorkflowWorld();
  const onlyStarts = (next) => (call) => {
    if (workflowCallOf(call).operation === "start") return next(call);
    throw new MuonError("permission_denied", "Not yours");
  };
  const { run, mesh } = await world.node(sleeps, {
    interceptors: [onlyStarts],
    perAccount: false,
    expose: ["status"],
  });
  await run().start(true);
  await world.clock.advance(0);
  for (const action of ["summary", "list", "show", "export", "cancel", "resume", "delete"]) {
    const call = mesh.call("shop", "Debug.Workflows", { workflow: "order", action, id: "1" });
    await assert.rejects(Array.fromAsync(call), { status: "permission_denied" });
  }
  assert.match((await ask(world, { action: "show", id: "1" })).reason, /a bug/);
  await ask(world, { action: "delete", id: "1" });
  assert.deepEqual(world.keys(), []);
  assert.equal(world.logged(/an operator has changed a run.*delete/).length, 1);
});

test("a wrong request gets a clear error", async () => {
  await using world = new WorkflowWorld();
  await world.node(sleeps);
  await assert.rejects(ask(world, { action: "start", id: "1" }), /action: must be one of/);
  await assert.rejects(ask(world, { action: "list", limit: 501 }), /limit: must be/);
  await assert.rejects(ask(world, { action: "cancel" }), /needs the id/);
  await assert.rejects(ask(world, { workflow: "other" }), /no such workflow/);
});

test("runs are found by the beginning of their id and by state, in pages", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(sleeps);
  for (const id of ["a/1", "a/2", "a/3", "a%", "b", "c"]) await run(id).start(id === "a/2" || id === "b");
  await world.clock.advance(0);
  world.changeRunRecord({ deleting: true }, "c");
  const list = async (filter) => {
    const { runs, next } = await ask(world, { action: "list", ...filter });
    return [runs.map(({ id }) => id).join(" "), next];
  };
  assert.deepEqual(await list({ prefix: "a/", limit: 2 }), ["a/1 a/2", "a/2"]);
  assert.deepEqual(await list({ prefix: "a/", limit: 1, after: "a/2" }), ["a/3", undefined]);
  assert.deepEqual(await list({ state: "waiting" }), ["a% a/1 a/3", undefined]);
  assert.deepEqual(await list({ state: "blocked", after: "a/2" }), ["b", undefined]);

  const value = encode({ ...world.runRecord("b"), state: "done" });
  for (let n = 1_000; n < 3_500; n++) world.memory.commit([{ key: `muon.flow/run/shop/order/${n}`, value }]);
  assert.deepEqual(await list({ state: "waiting" }), ["", "2999"]);
  assert.deepEqual(await list({ state: "waiting", after: "2999" }), ["a% a/1 a/3", undefined]);
  assert.deepEqual(await list({ state: "blocked" }), ["a/2 b", undefined]);
});

test("a time line has timeouts, a step that is running, and after a cancel what was dropped and undone", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(async (_, flow) => {
    await flow.wait("answer", "go", { timeout: 100 });
    await Promise.all([flow.sleep("long", DAY), flow.step("work", () => world.sleep(500), { undo() {} })]);
  }, { signals: { go: z.void() } });
  const after = async (ms) => {
    await world.clock.advance(ms);
    const { tasks, started, now } = await ask(world, { action: "show", id: "1" });
    return tasks.map(({ type, outcome, began, ended = now }) =>
      `${type} ${outcome} ${began - started}-${ended - started}`
    );
  };
  await run().start();
  assert.deepEqual(await after(200), ["wait timeout 0-100", "sleep open 100-200", "step open 100-200"]);
  await ask(world, { action: "cancel", id: "1" });
  assert.deepEqual((await after(1_000)).slice(1), [
    "sleep dropped 100-200",
    "step ok 100-600",
    "undo ok 600-600",
  ]);
});

test("a long journal is shown in part, and exported whole in small messages", async () => {
  await using world = new WorkflowWorld();
  const { run, Shop } = await world.node(async (_, flow) => {
    const end = flow.sleep("end", DAY);
    for (let n = 0; n < 210; n++) await flow.step(`${n}`, () => new Uint8Array(n < 20 ? 250_000 : 0));
    await end;
  });
  await run().start();
  await world.clock.advance(1);
  const { tasks, omitted } = await ask(world, { action: "show", id: "1" });
  assert.deepEqual([tasks[0].name, tasks[1].name, omitted], ["end", "10", 10]);
  const messages = await messagesOf(world, { action: "export", id: "1" });
  assert.ok(messages.every((message) => JSON.stringify(message).length < 600_000));
  assert.deepEqual(await replay(Shop, await joinResponseMessages(messages)), ["end"]);

  world.memory.commit([{ key: "muon.flow/log/shop/order/1/000002", value: null }]);
  await assert.rejects(ask(world, { action: "export", id: "1" }), { status: "data_loss" });
  assert.match((await ask(world, { action: "show", id: "1" })).reason, /Entry 2 .* missing/);
});

test("metrics count results, blocked runs and the wait of a due run, with two reads for many scrapes", async () => {
  await using world = new WorkflowWorld();
  const newer = await world.node(sleeps, { version: 2 });
  await newer.run("left").start();
  await world.clock.advance(0);
  await newer.stop();
  const node = await world.node(sleeps);
  await node.run("good").start();
  await node.run("bad").start(true);
  await world.clock.advance(world.runRecord("left").due + MINUTE - world.clock.wall());
  const scrape = async () =>
    (await node.service.metrics()).match(/(?<=^muon_workflow_).*/gm).map((line) =>
      line.replace(/service="shop",workflow="order",?/, "")
    );
  node.operations.length = 0;
  await scrape();
  assert.deepEqual(await scrape(), [
    'runs_total{result="done"} 1',
    'runs_total{result="failed"} 0',
    'runs_total{result="canceled"} 0',
    "blocked_runs{} 1",
    "oldest_due_run_age_seconds{} 60",
    "paused{} 0",
    "store_readable{} 1",
  ]);
  assert.deepEqual(node.operations.flatMap(({ range }) => range?.limit ?? []), [1_000, 1]);
  for (const fault of [away, never]) {
    node.around = (perform, { name }) => name === "list" ? fault() : perform();
    await world.clock.advance(2_000);
    const scraping = scrape();
    await world.clock.advance(1_000);
    assert.deepEqual((await scraping).slice(3), ["store_readable{} 0"]);
  }
});

test("a run shows a failed step, and no due time while a node has it", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(async (_, flow) => {
    await flow.step("fails", () => Promise.reject(new MuonError("not_found", "no"))).catch(() => {});
    await flow.step("works", () => world.sleep(500));
  }, { limit: { by: () => "all", runs: 1 } });
  await run().start();
  await run("queued").start();
  await run("queued").cancel();
  await world.clock.advance(100);
  const { tasks, due } = await ask(world, { action: "show", id: "1" });
  assert.deepEqual([tasks[0].outcome, due], ["failed", undefined]);
  assert.equal((await ask(world, { action: "show", id: "queued" })).canceled, true);
  assert.deepEqual(world.logged(/cannot/), []);
});
