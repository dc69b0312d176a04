/** `ctx.uniqueEventId`, and the parts of muon that must tell events with the same id apart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, createService, SILENT } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { createMemoryBroker } from "../broker/memory/memory.ts";
import { listDeadLetters, redriveDeadLetters, removeDeadLetters } from "./internal/dead_letters.ts";
import { combineHandlers } from "./internal/queue_handlers.ts";

/** Starts a service that handles the topics "a" and "b", and keeps the context of each delivery. */
async function start(handle: (event: unknown, ctx: Context) => unknown = () => {}) {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const broker = createMemoryBroker({ system });
  const seen: Context[] = [];
  const service = createService({ ...inMemory(), name: "shop", system, broker, log: SILENT });
  for (const topic of ["a", "b"]) {
    service.subscribe(topic, (event, ctx) => {
      seen.push(ctx);
      return handle(event, ctx);
    }, { everyNode: true });
  }
  await service.start();
  return {
    clock,
    seen,
    letters: broker.deadLetters,
    /** Returns for each delivery the number of the first delivery with its unique id. */
    firsts: () => seen.map((ctx) => seen.findIndex((other) => other.uniqueEventId === ctx.uniqueEventId)),
    async publish(topic: string, event: unknown, options = {}) {
      await service.publish(topic, event, { id: "7", ...options });
      await clock.advance(1_000);
    },
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

test("a publish that is repeated with its id is the same event, but not on another topic", async () => {
  await using shop = await start();
  for (const topic of ["a", "a", "b"]) await shop.publish(topic, 1);
  assert.deepEqual(shop.firsts(), [0, 0, 2]);
  assert.ok(shop.seen.every((ctx) => ctx.eventId === "7" && ctx.eventNotBefore === undefined));
});

test("each setting of a timer is a new event, even for the same time, and a retry is not", async () => {
  await using shop = await start(async (event, ctx) => {
    if (event === "retry" && shop.seen.length === 1) return { retry: 1 };
    if (event !== "set twice") return;
    await ctx.publish("a", 1, { id: "7", delay: 0 });
    await ctx.publish("a", 1, { id: "7", at: new Date(0) });
  });
  const due = shop.clock.wall() + 300;
  await shop.publish("a", "retry", { delay: 300 });
  await shop.publish("a", "set twice", { delay: 300 });
  assert.deepEqual(shop.firsts(), [0, 0, 2, 3, 4]);
  assert.ok(shop.seen.every((ctx) => ctx.eventId === "7"));
  assert.equal(shop.seen[0].eventNotBefore, due);
});

test("a detached context has the identity of its event, and the handler's events do not", async () => {
  const identity = (ctx) => [ctx.eventId, ctx.uniqueEventId, ctx.eventNotBefore];
  let detached: Context | undefined;
  await using shop = await start(async (event, ctx) => {
    if (event !== "timer") return;
    detached = ctx.detach({ timeout: 1 });
    await ctx.publish("b", 1, { id: ctx.eventId, metadata: ctx.metadata });
  });
  await shop.publish("a", "timer", { delay: 1 });
  await shop.publish("b", 1);
  assert.deepEqual(shop.firsts(), [0, 1, 1]);
  assert.deepEqual(identity(detached), identity(shop.seen[0]));
  await assert.rejects(shop.publish("a", 1, { metadata: { "muon-occurrence": "1/" } }), {
    status: "invalid_argument",
  });
});

test("a unique id chooses one of the dead letters that share an id", async () => {
  await using shop = await start(() => ({ deadLetter: "no" }));
  for (const event of [1, 2, 3]) await shop.publish("a", event, { delay: 1 });
  const { latest } = await listDeadLetters(shop.letters);
  assert.equal(await removeDeadLetters(shop.letters, { id: latest[0].uniqueId }), 1);
  assert.deepEqual(await redriveDeadLetters(shop.letters, { id: latest[1].uniqueId }), { again: 1 });
  await shop.clock.advance(0);
  assert.deepEqual(shop.firsts(), [0, 1, 2, 1]);
  assert.equal(await removeDeadLetters(shop.letters, { id: "7" }), 2);
});

test("a method of a queue is not left out because it has handled another event with that id", async () => {
  const handled: string[] = [];
  const handle = combineHandlers([
    ({ topic }) => Promise.resolve(void handled.push(topic)),
    () => Promise.resolve({ retry: 1 }),
  ]);
  for (const [topic, attempt] of [["a", 1], ["b", 2], ["a", 2], ["b", 3]]) {
    await handle({ topic, attempt, message: { id: "0-0", header: {} } });
  }
  assert.deepEqual(handled, ["a", "b"]);
});
