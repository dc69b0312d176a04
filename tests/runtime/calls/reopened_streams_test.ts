/** muon's client opens an endless or resumable stream again after any lost connection or stop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, contract, createService, lastEventIdOf, MuonError, Service, SILENT } from "../../../mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { simulate } from "../../../testing.ts";

const MESH = { registry: "file", broker: "memory", log: SILENT };
const input = z.object({ quiet: z.number().optional(), then: z.string().optional() });
const stream = { kind: "server", input, output: z.object({ n: z.int() }) } as const;
const Feed = contract("feed", {
  live: { ...stream, endless: true },
  watch: { ...stream, endless: true, resumeBy: "n" },
  timed: { ...stream, endless: true, resumeBy: "n", timeout: 2_000 },
  change: { ...stream, resumeBy: "n" },
  read: { ...stream, resumeBy: "n", idempotent: true },
  plain: { ...stream, idempotent: true },
});

/** Each call sends the item after the reader's last one, and then waits. A resumed call is `quiet` for a time first. */
function feedOf(clock, run) {
  async function* next({ quiet = 0, then }, ctx) {
    const last = Number(lastEventIdOf(ctx) ?? 0);
    if (last > 0) await sleep(clock, quiet);
    if (then !== "silent" && (then !== "late" || run > 1)) yield { n: last + 1 };
    if (then === "fail") throw new MuonError("unavailable", "closed on Sundays");
    const signal = then === "leave" ? ctx.stopping : ctx.signal;
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }
  @Service(Feed)
  class Served {
    live(asked, ctx) {
      return next(asked, ctx);
    }
    watch(asked, ctx) {
      return next(asked, ctx);
    }
    timed(asked, ctx) {
      return next(asked, ctx);
    }
    change(asked, ctx) {
      return next(asked, ctx);
    }
    read(asked, ctx) {
      return next(asked, ctx);
    }
    plain(asked, ctx) {
      return next(asked, ctx);
    }
  }
  return Served;
}

function world(body) {
  return simulate(async (sim) => {
    let runs = 0;
    const node = sim.spawn("feed", async (system) => {
      const service = createService({ ...MESH, system, grpc: true, address: "127.0.0.1:7000" });
      await service.handle(feedOf(system.clock, ++runs)).start();
      return service;
    });
    const { address } = await node.result;
    const system = await sim.spawn("reader", (system) => system).result;
    const mesh = await connect({ ...MESH, system });
    const replace = async (how) => {
      await sleep(system.clock, 500);
      if (how === "stop") await (await node.result).stop();
      node.crash();
      await sleep(system.clock, 8_000);
      node.restart();
    };
    await body({ mesh, node, address, replace, clock: system.clock });
  }, { seeds: 2 });
}

/** Returns a function that gives the number of the next item, or the status of the error. */
function readerOf(call) {
  const items = call[Symbol.asyncIterator]();
  return () => items.next().then(({ value }) => value?.n, ({ status }) => status);
}
const nextOf = (readers) => Promise.all(readers.map((next) => next()));

for (const route of ["ws", "http", "grpc", "a grpc:// address"]) {
  const clientOf = ({ mesh, address }) =>
    mesh.client(Feed, route.includes(" ") ? { address: `grpc://${address}` } : { transport: route });

  for (const how of ["stop", "crash"]) {
    test(`over ${route}, a stream goes on after a ${how}, with its last id and however quiet it is`, () =>
      world(async (sim) => {
        const feed = clientOf(sim);
        const quiet = { quiet: 90_000 };
        const readers = [
          feed.watch({}),
          feed.watch(quiet),
          feed.watch(quiet, { timeout: 1_000 }),
          feed.timed(quiet),
          feed.change(quiet),
          feed.change({ then: "leave" }),
          feed.live({}),
        ].map(readerOf);
        assert.deepEqual(await nextOf(readers), [1, 1, 1, 1, 1, 1, 1]);
        for (const n of [2, 3]) {
          const items = nextOf(readers);
          await sim.replace(how);
          assert.deepEqual(await items, [n, n, n, n, n, n, 1]);
        }
      }));
  }

  test(`over ${route}, a call without an id is repeated only if that is safe`, () =>
    world(async (sim) => {
      const feed = clientOf(sim);
      const [late, options] = [{ then: "late" }, { timeout: 60_000 }];
      const plain = readerOf(feed.plain({}));
      await plain();
      const items = nextOf([
        ...[
          feed.live(late, options),
          feed.read(late, options),
          feed.change(late, { ...options, metadata: { "last-event-id": "4" } }),
          feed.change(late, options),
        ].map(readerOf),
        plain,
      ]);
      await sim.replace("crash");
      assert.deepEqual(await items, [1, 1, 5, "unavailable", "unavailable"]);
    }));
}

test("a stream that has been quiet since one deployment survives the next", () =>
  world(async ({ mesh, replace, clock }) => {
    const next = readerOf(mesh.client(Feed).watch({ quiet: 300_000 }));
    await next();
    const item = next();
    await replace("stop");
    await sleep(clock, 120_000);
    await replace("stop");
    assert.equal(await item, 2);
  }));

test("the timeout of the first call lasts until the loop has its first item", () =>
  world(async ({ mesh, replace, clock }) => {
    const began = clock.now();
    const calls = ["silent", "late"].map((then) => mesh.client(Feed).watch({ then }, { timeout: 30_000 }));
    const readers = calls.map(readerOf);
    const items = nextOf(readers);
    await replace("stop");
    assert.deepEqual(await items, ["deadline_exceeded", 1]);
    assert.ok(Math.abs(clock.now() - began - 30_000) < 500);
    assert.equal(await Promise.race([readers[1](), sleep(clock, 60_000).then(() => "open")]), "open");
  }));

test("a handler's error is final, and the loop throws after a minute without a node", () =>
  world(async ({ mesh, node, clock }) => {
    const feed = mesh.client(Feed);
    await assert.rejects(Array.fromAsync(feed.read({ then: "fail" })), /closed on Sundays/);
    const call = feed.read({});
    const next = readerOf(call);
    await next();
    await (await node.result).stop();
    const began = clock.now();
    assert.equal(await next(), "unavailable");
    assert.ok(clock.now() - began >= 59_000 && clock.now() - began < 75_000);
    await assert.rejects(call.trailer, { status: "unavailable" });
  }));

test("a resumable stream that waits for a node ends when its reader's mesh is closed", () =>
  world(async ({ mesh, node, clock }) => {
    const next = readerOf(mesh.client(Feed).read({}));
    await next();
    node.crash();
    const item = next();
    await sleep(clock, 3_000);
    const began = clock.now();
    await mesh[Symbol.asyncDispose]();
    assert.equal(await item, "failed_precondition", "as for any call of a closed mesh");
    assert.ok(clock.now() - began < 5_000);
  }));
