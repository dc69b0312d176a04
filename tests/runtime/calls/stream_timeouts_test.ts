/** The default timeout of a stream covers only the time until its node has accepted the call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, Service } from "../../../mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { simulate } from "../../../testing.ts";

const TIMED_OUT = { status: "deadline_exceeded" };

function withAssistant(scenario, meshOptions = {}) {
  return simulate(async (sim) => {
    @Service("assistant")
    class Assistant {
      @Method()
      async *answer() {
        await sleep(sim.clock, 48_000);
        yield "done";
      }

      @Method({ kind: "client" })
      async upload(parts) {
        return (await Array.fromAsync(parts)).length;
      }

      @Method()
      async plain() {
        await sleep(sim.clock, 6_000);
      }

      @Method({ timeout: 20_000 })
      relay(_, ctx) {
        return Array.fromAsync(ctx.client("assistant").answer());
      }
    }
    const node = sim.spawn("node", (system) => createService({ system }).handle(Assistant).start());
    await node.result;
    const mesh = await sim.spawn("caller", (system) => connect({ system, ...meshOptions })).result;
    await scenario({ sim, assistant: mesh.client("assistant") });
  }, { seeds: 2 });
}

test("a late first item and a slow upload arrive, but a plain call times out", () =>
  withAssistant(async ({ sim, assistant }) => {
    assert.deepEqual(await Array.fromAsync(assistant.answer()), ["done"]);
    async function* slowly() {
      for (let part = 0; part < 9; part++) yield await sleep(sim.clock, 1_000).then(() => part);
    }
    assert.equal(await assistant.upload(slowly()), 9);
    await assert.rejects(async () => await assistant.plain(), TIMED_OUT);
  }));

test("a timeout of the call, of its caller or of the policy still covers the first item", async () => {
  await withAssistant(async ({ sim, assistant }) => {
    await assert.rejects(Array.fromAsync(assistant.answer(undefined, { timeout: 5_000 })), TIMED_OUT);
    const began = sim.clock.now();
    await assert.rejects(async () => await assistant.relay(), TIMED_OUT);
    assert.equal(Math.round((sim.clock.now() - began) / 1_000), 20);
  });
  await withAssistant(
    ({ assistant }) => assert.rejects(Array.fromAsync(assistant.answer()), TIMED_OUT),
    { policy: { timeout: 10_000 } },
  );
});

test("a stream fails after the default timeout if its node does not react", () =>
  withAssistant(async ({ sim, assistant }) => {
    await assistant.upload((async function* () {})());
    sim.partition("node");
    const began = sim.clock.now();
    await assert.rejects(Array.fromAsync(assistant.answer()), TIMED_OUT);
    assert.equal(Math.round((sim.clock.now() - began) / 1_000), 5);
  }));

test("the end of a stream's time does not count against a node that has sent items", () =>
  simulate(async (sim) => {
    @Service("news")
    class News {
      @Method()
      async *feed() {
        for (;;) yield await sleep(sim.clock, 10);
      }

      @Method()
      hang() {
        return sleep(sim.clock, 1_000);
      }
    }
    for (const name of ["a", "b"]) {
      await sim.spawn(name, (system) => createService({ system }).handle(News).start()).result;
    }
    const messages = [];
    const record = (message) => void messages.push(message);
    const log = { debug: record, info: record, warn: record, error: record, with: () => log };
    const mesh = await sim.spawn("caller", (system) => connect({ system, log })).result;
    const leavesOutNodes = async (call) => {
      for (let count = 0; count < 16; count++) await assert.rejects(call, TIMED_OUT);
      return messages.splice(0).some((message) => /^node (left out|ejected)/.test(message));
    };
    const news = mesh.client("news");
    assert.equal(
      await leavesOutNodes(() => Array.fromAsync(news.feed(undefined, { totalTimeout: 200 }))),
      false,
    );
    assert.equal(await leavesOutNodes(async () => await news.hang(undefined, { timeout: 200 })), true);
  }, { seeds: 2 }));
