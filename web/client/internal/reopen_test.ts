/** With `reconnect: false`, the browser's client calls only an endless method again, and only after a stop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import {
  type Context,
  createService,
  fetchHandler,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { defineWeb, typedCalls } from "../../site/mod.ts";
import { createClient } from "../mod.ts";

const aborted = (signal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));

@Service("prices")
class Prices {
  constructor(readonly node: string) {}

  @Method({
    input: z.object({ sku: z.string() }),
    output: z.string(),
    http: "GET /prices/:sku",
    endless: true,
  })
  async *watch({ sku }, { signal }: Context) {
    if (this.node === "closed") throw new MuonError("permission_denied", "closed on Sundays");
    if (this.node !== "silent") yield `${this.node} ${sku}`;
    await aborted(signal);
  }

  @Method({ output: z.string(), http: "GET /report" })
  async *report(_, { signal }: Context) {
    yield this.node;
    await aborted(signal);
  }
}

/** A site whose only node is replaced. `atPause` runs in place of each pause of the client. */
async function site(t, first = "old") {
  const world = { service: undefined, handler: undefined, pauses: 0, atPause: () => {}, responded: () => {} };
  const start = async (node) => {
    const web = defineWeb({ handlers: [typedCalls] });
    const service = createService({ ...inMemory(), log: SILENT, web, stopTimeout: 100 }).handle(
      new Prices(node),
    );
    Object.assign(world, { service, handler: fetchHandler(service) });
    await service.start();
  };
  await start(first);
  const { setTimeout } = globalThis;
  globalThis.setTimeout = (resume, ms, ...rest) =>
    ms === 1_000 && new Error().stack.includes("reopen.ts")
      ? void Promise.resolve(world.atPause(++world.pauses)).then(resume)
      : setTimeout(resume, ms, ...rest);
  t.after(() => (globalThis.setTimeout = setTimeout, world.service.stop()));
  const fetch = async (request) => {
    const response = await world.handler(request, { clientAddress: "203.0.113.7" });
    if (response.headers.get("content-type") === "text/event-stream") world.responded();
    return response;
  };
  return Object.assign(world, {
    start,
    prices: createClient("prices", { url: "http://localhost", fetch, routes: true, reconnect: false }),
  });
}

const readerOf = (call) => {
  const items = call[Symbol.asyncIterator]();
  return async () => (await items.next()).value;
};

test("the loop goes on with the first input when a node is back", async (t) => {
  const world = await site(t);
  const input = { sku: "tea" };
  const next = readerOf(world.prices.watch(input));
  assert.equal(await next(), "old tea");
  input.sku = "changed";
  await world.service.stop();
  world.atPause = (count) => {
    if (count === 2) world.handler = () => Promise.reject(new TypeError("Failed to fetch"));
    if (count === 3) world.handler = () => new Response("Bad Gateway", { status: 502 });
    if (count === 4) return world.start("new");
  };
  assert.equal(await next(), "new tea");
  assert.equal(world.pauses, 4);
  await world.service.stop();
  world.atPause = () => world.start("closed");
  await assert.rejects(next(), { status: "permission_denied" });
  assert.equal(world.pauses, 5);
});

test("a stop before the first item counts, too", async (t) => {
  const world = await site(t, "silent");
  const opened = new Promise((resolve) => world.responded = resolve);
  const item = readerOf(world.prices.watch({ sku: "tea" }))();
  await opened;
  world.atPause = () => world.start("new");
  await world.service.stop();
  assert.equal(await item, "new tea");
});

test("another stream fails", async (t) => {
  const world = await site(t);
  const next = readerOf(world.prices.report());
  assert.equal(await next(), "old");
  await world.service.stop();
  await assert.rejects(next(), { status: "unavailable" });
  await assert.rejects(readerOf(world.prices.watch({ sku: "tea" }))(), { status: "unavailable" });
  assert.equal(world.pauses, 0);
});

test("the client gives up after a minute, and at once when it is canceled", async (t) => {
  const world = await site(t);
  const calls = [world.prices.watch({ sku: "tea" }), world.prices.watch({ sku: "rice" })];
  const [patient, canceled] = calls.map(readerOf);
  await Promise.all([patient(), canceled()]);
  await world.service.stop();
  await assert.rejects(patient(), { status: "unavailable" });
  assert.equal(world.pauses, 60);
  world.atPause = () => (calls[1].cancel(), new Promise(() => {}));
  await assert.rejects(canceled(), { status: "canceled" });
});
