/** How much time a call gets that a method makes for a caller with 60 s. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, Method, Service } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { WorkflowWorld } from "../../support/worlds/workflow_world.ts";

@Service("back")
class Back {
  @Method()
  left(_: void, ctx: Context) {
    return ctx.remaining();
  }

  @Method({ timeout: 7_000 })
  limited(_: void, ctx: Context) {
    return ctx.remaining();
  }

  @Method()
  hang() {
    return new Promise(() => {});
  }
}

async function start(world, process = {}) {
  @Service("front")
  class Front {
    @Method()
    ask({ method, options }, ctx: Context) {
      return ctx.client<Back>("back")[method](undefined, options);
    }
  }
  const service = await world.serve((one) => one.handle(Front).handle(Back), process);
  return (method, options = {}, timeout = 60_000) =>
    service.client<Front>("front").ask({ method, options }, { timeout });
}

test("the caller's deadline replaces the default timeout, and no written one", async () => {
  await using world = new WorkflowWorld();
  const ask = await start(world, { policy: { retries: 1 } });
  assert.equal(await ask("left"), 60_000);
  assert.equal(await ask("left", { timeout: 6_000 }), 6_000);
  assert.equal(await ask("limited"), 7_000);
  assert.equal(await ask("left", {}, Infinity), 5_000);
  const failed = assert.rejects(async () => await ask("hang"), { status: "deadline_exceeded" });
  await world.clock.advance(60_000);
  await failed;
});

test("the timeout stays with a policy that sets one", async () => {
  const provider = { call: () => ({ timeout: 5_000 }) };
  for (const policy of [{ timeout: 5_000 }, provider]) {
    await using world = new WorkflowWorld();
    const ask = await start(world, { policy });
    assert.equal(await ask("left"), 5_000);
  }
});

test("a call outside of a handler has the default timeout", async () => {
  await using world = new WorkflowWorld();
  const service = await world.serve((one) => one.handle(Back));
  assert.equal(await service.client<Back>("back").left(), 5_000);
});

test("a step keeps the default timeout for its calls, so that it can repeat them", async () => {
  await using world = new WorkflowWorld();
  await world.serve((one) => one.handle(Back));
  const { service } = await world.node(
    (_, flow) => flow.step("ask", (ctx) => ctx.client<Back>("back").left()),
  );
  const run = workflows(service, "shop").order("1");
  await run.start();
  assert.equal(await run.result(), 5_000);
});
