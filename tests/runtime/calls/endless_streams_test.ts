/** A stop ends an endless stream at once, and muon's client calls the method again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import {
  connect,
  type Context,
  contract,
  createService,
  lastEventIdOf,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../../mod.ts";
import { isEndless } from "../../../runtime/base/model/endless.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { simulate } from "../../../testing.ts";

const MESH = { registry: "file", broker: "memory", log: SILENT };
const aborted = (signal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));
const input = z.object({ then: z.string().optional() }).optional();

@Service("prices")
class Prices {
  constructor(readonly node = "") {}

  @Method({ input, output: z.string(), endless: true })
  async *watch({ then = "wait" } = {}, ctx: Context) {
    if (then === "silent" && this.node === "old") await aborted(ctx.signal);
    yield `${this.node} ${then}${ctx.metadata.get("x-user") ?? ""}`;
    if (then === "fail") throw new MuonError("unavailable", "closed on Sundays");
    ctx.setTrailer({ "x-node": this.node });
    if (then === "ignore") await new Promise(() => {});
    if (then !== "end" || this.node === "old") await aborted(then === "stopping" ? ctx.stopping : ctx.signal);
  }

  @Method({
    output: z.object({ id: z.string().optional(), after: z.string() }),
    endless: true,
    resumeBy: "id",
  })
  async *resumed(_, ctx: Context) {
    const after = lastEventIdOf(ctx) ?? "nothing";
    yield* [{ id: `${this.node}\n😀`, after }, { after }];
    await aborted(ctx.signal);
  }

  @Method({ output: z.string() })
  async *finite(_, ctx: Context) {
    yield this.node;
    await aborted(ctx.signal);
  }

  @Method({ input: z.string(), output: z.string(), kind: "bidi", endless: true })
  async *chat(lines) {
    yield* lines;
  }
}

function world(body, options = {}) {
  return simulate(async (sim) => {
    const warnings = [];
    const log = {
      ...SILENT,
      warn: (message, fields) => warnings.push({ message, ...fields }),
      with: () => log,
    };
    const start = (name, more = {}, node = name) =>
      sim.spawn(name, async (system) => {
        const service = createService({ ...MESH, system, log, grpc: true, ...more }).handle(new Prices(node));
        await service.start();
        return service;
      }).result;
    const old = await start("old");
    const system = await sim.spawn("reader", (system) => system).result;
    const mesh = await connect({ ...MESH, system, ...options });
    const { clock } = system;
    const stop = async (service) => {
      const began = clock.now();
      await service.stop();
      return clock.now() - began;
    };
    const startReader = async (handler?) => {
      const service = createService({ ...MESH, system, log, name: "cart" });
      if (handler !== undefined) service.handle(handler);
      await service.start();
      return service;
    };
    await body({
      old,
      start,
      startReader,
      stop,
      mesh,
      system,
      clock,
      warnings,
      prices: mesh.client("prices"),
    });
  }, { seeds: 2 });
}

const itemsOf = (call) => {
  const items = call[Symbol.asyncIterator]();
  return async () => (await items.next()).value;
};

for (const transport of ["ws", "http", "grpc"]) {
  test(`over ${transport}, the reader waits until the only node is back`, () =>
    world(async ({ old, start, stop, prices, clock, warnings }) => {
      const cases = ["wait", "ignore", "stopping"];
      const readers = cases.map((then) => itemsOf(prices.watch({ then }, { transport })));
      for (const [at, next] of readers.entries()) assert.equal(await next(), `old ${cases[at]}`);
      const later = Promise.all(readers.map((next) => next()));
      assert.ok(await stop(old) < 1_500);
      await sleep(clock, 20_000);
      await start("new");
      assert.deepEqual(await later, cases.map((then) => `new ${then}`));
      assert.deepEqual(warnings, []);
    }));
}

test("each new call has the first input and metadata, and the call's interceptors run once", () => {
  let runs = 0;
  const marking = (next) => async (call) => {
    runs++;
    call.metadata = call.metadata.with({ "x-user": " for ada" });
    const stream = await next(call);
    return (async function* () {
      for await (const item of stream) yield `${item}!`;
    })();
  };
  return world(async ({ old, start, prices }) => {
    runs = 0;
    const asked = { then: "wait" };
    const next = itemsOf(prices.watch(asked));
    assert.equal(await next(), "old wait for ada!");
    asked.then = "changed";
    const second = await start("second");
    await old.stop();
    assert.equal(await next(), "second wait for ada!");
    await start("third");
    await second.stop();
    assert.equal(await next(), "third wait for ada!");
    assert.equal(runs, 1);
  }, { callInterceptors: [marking] });
});

test("it also holds before the first item, without an input, for a contract that lacks the option, and by address", () =>
  world(async ({ old, start, mesh, prices, clock }) => {
    const Contract = contract("prices", { watch: { input, output: z.string(), kind: "server" } });
    const { address } = old;
    const silent = itemsOf(prices.watch({ then: "silent" }, { timeout: Infinity }))();
    const readers = [prices.watch(), mesh.client(Contract).watch({}), prices.watch({}, { address })].map(
      itemsOf,
    );
    for (const next of readers) assert.equal(await next(), "old wait");
    await sleep(clock, 100);
    await old.stop();
    await start("new");
    assert.equal(await silent, "new silent");
    for (const next of readers.slice(0, 2)) assert.equal(await next(), "new wait");
    const began = clock.now();
    await assert.rejects(readers[2](), { status: "unavailable" });
    assert.ok(clock.now() - began >= 60_000, "it has waited for a node at the address");
    assert.ok(clock.now() - began < 70_000);
  }));

test("the end of the stream and the error of a handler are final", () =>
  world(async ({ old, start, prices }) => {
    await assert.rejects(Array.fromAsync(prices.watch({ then: "fail" })), /closed on Sundays/);
    const call = prices.watch({ then: "end" });
    const items = Array.fromAsync(await call);
    await start("new");
    await old.stop();
    assert.deepEqual(await items, ["old end", "new end"]);
    assert.equal((await call.trailer).get("x-node"), "new");
  }));

test("a reader that waits for a node can be ended", () =>
  world(async ({ old, mesh, prices, clock }) => {
    const left = new AbortController();
    const calls = [{}, { signal: left.signal }, { totalTimeout: 5_000 }, { address: old.address }].map((
      options,
    ) => prices.watch({}, options));
    const ends = [];
    for (const call of calls) ends.push(Array.fromAsync(await call).catch(({ status }) => status));
    await old.stop();
    await sleep(clock, 3_000);
    const began = clock.now();
    calls[0].cancel();
    left.abort();
    assert.deepEqual(await Promise.all(ends.slice(0, 3)), ["canceled", "canceled", "deadline_exceeded"]);
    await assert.rejects(calls[0].trailer, { status: "canceled" });
    await mesh[Symbol.asyncDispose]();
    await ends[3];
    assert.ok(clock.now() - began < 5_000);
  }));

test("a reader that leaves its loop cancels the new call", () =>
  world(async ({ old, start, prices, clock }) => {
    let node;
    for await (const item of prices.watch()) {
      if (item === "new wait") break;
      node = await start("new");
      await old.stop();
    }
    await sleep(clock, 500);
    const { endpoints } = await node.call("prices", "Debug.Stats");
    assert.equal(endpoints["Prices.Watch"].inflight, 0);
  }));

test("streams that have ended are not named, and do not hide one that is open", () =>
  world(async ({ old, prices, clock, warnings }) => {
    const [before, during] = [await prices.finite(), await prices.finite(), await prices.finite()];
    before.cancel();
    await sleep(clock, 500);
    const stopped = old.stop();
    await sleep(clock, 1_500);
    during.cancel();
    await stopped;
    assert.deepEqual(warnings.flatMap(({ streams }) => streams ?? []), [1]);
  }));

test("a stream as the input cannot be sent again, so the reader gets the error", () =>
  world(async ({ old, stop, prices }) => {
    const next = itemsOf(prices.chat((async function* () {
      yield "hello";
      await new Promise(() => {});
    })()));
    assert.equal(await next(), "hello");
    assert.ok(await stop(old) < 1_500);
    await assert.rejects(next(), { status: "unavailable", id: "muon.endless" });
  }));

for (const [stopTimeout, when] of [[10_000, 3_000], [1_000, 1_000]]) {
  test(`another stream is not reopened, and the log names it after ${when} ms`, () =>
    world(async ({ old, start, stop, prices, clock, warnings }) => {
      await old.stop();
      const node = await start("slow", { stopTimeout });
      const next = itemsOf(prices.finite());
      assert.equal(await next(), "slow");
      await start("new");
      const stopped = stop(node);
      const named = () => warnings.filter(({ message }) => message.includes("endless: true"));
      await sleep(clock, when - 200);
      assert.deepEqual(named(), []);
      await sleep(clock, 400);
      assert.deepEqual(named().map(({ methods, streams }) => [methods, streams]), [[
        "prices Prices.Finite",
        1,
      ]]);
      assert.ok(await stopped >= stopTimeout);
      await assert.rejects(next(), { status: "unavailable" });
      assert.equal(named().length, 1);
    }));
}

test("with resumeBy, the new call has the id of the last item that has one", () =>
  world(async ({ old, mesh, start, stop }) => {
    const stream = mesh.client("prices").resumed();
    const items = stream[Symbol.asyncIterator]();
    const next = async () => (await items.next()).value.after;
    assert.deepEqual([await next(), await next()], ["nothing", "nothing"]);
    await start("new");
    await stop(old);
    assert.equal(await next(), "old\n😀");
    stream.cancel();
  }));

test("the option needs a stream that can begin again", () => {
  const define = (options) => contract("prices", { watch: { output: z.string(), ...options } });
  assert.ok(isEndless(define({ kind: "server", endless: true }).endpoints[0].metadata));
  assert.equal(define({ kind: "server", endless: false }).endpoints[0].metadata, undefined);
  assert.throws(() => define({ kind: "client", endless: true }), /endless needs a stream as the output/);
  assert.throws(() => define({ kind: "server", endless: "yes" }), /endless must be true or false/);
  assert.throws(
    () => define({ kind: "server", endless: true, download: true }),
    /a download cannot be endless/,
  );
});

/** Resolves with the items of a stream, followed by how it has ended. */
async function outcomeOf(stream) {
  const seen = [];
  try {
    for await (const item of stream) seen.push(item);
    return [...seen, "end"];
  } catch ({ status }) {
    return [...seen, status];
  }
}

for (const transport of ["ws", "http", "grpc"]) {
  test(`over ${transport}, a stop does not wait for an endless stream that the service reads`, () =>
    world(async ({ startReader, stop, clock, warnings }) => {
      const reader = await startReader();
      const options = { transport, timeout: 60_000 };
      const prices = reader.client("prices");
      // The second stream has no first item yet.
      const calls = [{}, { then: "silent" }].map((asked) => prices.watch(asked, options));
      const reads = calls.map(outcomeOf);
      await sleep(clock, 1_000);
      assert.ok(await stop(reader) < 1_500);
      assert.deepEqual(await Promise.all(reads), [["old wait", "unavailable"], ["unavailable"]]);
      for (const { trailer } of calls) await assert.rejects(trailer, { status: "unavailable" });
      assert.deepEqual(warnings, []);
    }));
}

test("a reader that waits for a restarting node fails when its own service stops", () =>
  world(async ({ startReader, stop, old, clock }) => {
    const reader = await startReader();
    const read = outcomeOf(reader.client("prices").watch());
    await sleep(clock, 1_000);
    await old.stop();
    await sleep(clock, 3_000);
    assert.ok(await stop(reader) < 1_500);
    assert.deepEqual(await read, ["old wait", "unavailable"]);
  }));

test("the loops fail only after the service's other calls, and their method is not called again", () =>
  world(async ({ start, startReader, old, clock }) => {
    const reader = await startReader();
    const prices = reader.client("prices");
    const ends = [];
    const read = (call) => outcomeOf(call).then((outcome) => ends.push(outcome));
    // These two are opened again at the next node, and the second still waits for its first item there.
    const reads = [{}, { then: "silent" }].map((asked) => read(prices.watch(asked, { timeout: 60_000 })));
    await sleep(clock, 1_000);
    await old.stop();
    const node = await start("again", {}, "old");
    await sleep(clock, 3_000);
    const [left, finite] = [prices.watch(), await prices.finite()];
    reads.push(read(left));
    await sleep(clock, 1_000);
    const stopped = reader.stop();
    await sleep(clock, 5_000);
    assert.deepEqual(ends, []);
    const { requests, inflight } = (await node.call("prices", "Debug.Stats")).endpoints["Prices.Watch"];
    assert.deepEqual([requests, inflight], [3, 0]);
    left.cancel();
    await reads[2];
    finite.cancel();
    await Promise.all([stopped, ...reads]);
    assert.deepEqual(ends.sort(), [["old wait", "canceled"], ["old wait", "old wait", "unavailable"], [
      "unavailable",
    ]]);
  }));

test("a stop fails the loops of handlers, of detached contexts and of waitUntil when its time is up", () =>
  world(async ({ startReader, stop, mesh, clock }) => {
    const reads = [];
    const read = (caller) => (reads.push(outcomeOf(caller.client("prices").watch())), reads.at(-1));
    @Service("cart")
    class Cart {
      @Method()
      async follow(_, ctx: Context) {
        read(ctx.detach({ timeout: 600_000 }));
        ctx.waitUntil(read(reader));
        await read(reader);
      }
    }
    const reader = await startReader(Cart);
    const called = mesh.client("cart").follow(undefined, { timeout: 600_000 }).catch(() => {});
    await sleep(clock, 1_000);
    assert.ok(await stop(reader) < 11_000);
    assert.deepEqual(await Promise.all(reads), Array(3).fill(["old wait", "unavailable"]));
    await called;
  }));

test("a resource whose close awaits its loop leaves the other resources time to close", () =>
  world(async ({ startReader, stop, clock, warnings }) => {
    const reader = await startReader();
    const closed = [];
    reader.use({
      name: "batch",
      open: () => ({}),
      close: () => sleep(clock, 200).then(() => closed.push("batch")),
    });
    reader.use({
      name: "feed",
      open: () => ({ read: outcomeOf(reader.client("prices").watch()) }),
      close: async ({ read }) => closed.push(await read),
    });
    await sleep(clock, 1_000);
    assert.ok(await stop(reader) < 6_500);
    assert.deepEqual(closed, [["old wait", "unavailable"], "batch"]);
    assert.deepEqual(warnings, []);
  }));

const LOOP_ENDS = {
  "its signal"(prices) {
    const closing = new AbortController();
    return [prices.watch({}, { signal: closing.signal }), () => closing.abort()];
  },
  cancel(prices) {
    const stream = prices.watch();
    return [stream, () => stream.cancel()];
  },
};
for (const [way, begin] of Object.entries(LOOP_ENDS)) {
  test(`a resource whose close ends its loop by ${way} gets no other error, also after a slow close`, () =>
    world(async ({ startReader, clock }) => {
      const reader = await startReader();
      const [stream, end] = begin(reader.client("prices"));
      const read = outcomeOf(stream);
      reader.use({ name: "feed", open: () => ({}), close: end });
      reader.use({ name: "pool", open: () => ({}), close: () => sleep(clock, 4_500) });
      await sleep(clock, 1_000);
      await reader.stop();
      assert.deepEqual(await read, ["old wait", "canceled"]);
    }));
}

test("a close that hangs beside a loop ends the stop after twice its time", () =>
  world(async ({ startReader, stop, clock, warnings }) => {
    const reader = await startReader();
    const read = outcomeOf(reader.client("prices").watch());
    reader.use({ name: "pool", open: () => ({}), close: () => new Promise(() => {}) });
    await sleep(clock, 1_000);
    assert.equal(Math.floor(await stop(reader) / 1_000), 10);
    assert.deepEqual(await read, ["old wait", "unavailable"]);
    assert.equal(warnings[0].resource, "pool");
  }));

test("only a stop that cuts a stream changes how the process treats unhandled rejections", () =>
  world(async ({ startReader, mesh, prices, clock, system }) => {
    let changes = 0;
    system.platform.ignoreCutStreams = () => changes++;
    const [idle, reader] = [await startReader(), await startReader()];
    const reads = [prices.watch(), reader.client("prices").watch()].map(outcomeOf);
    await sleep(clock, 1_000);
    await idle.stop();
    await mesh[Symbol.asyncDispose]();
    assert.equal(changes, 0);
    await reader.stop();
    assert.equal(changes, 1);
    await Promise.all(reads);
  }));

test("a stop still waits for a stream that can end by itself", () =>
  world(async ({ startReader, stop }) => {
    const reader = await startReader();
    const next = itemsOf(reader.client("prices").finite());
    await next();
    assert.ok(await stop(reader) >= 10_000);
  }));
