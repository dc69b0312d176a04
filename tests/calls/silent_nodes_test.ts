/** What a caller does when a node sends nothing: its host is gone, its connection is dead, or it is only busy. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { backAfter, failuresOf, once, shop } from "../support/worlds/shop.ts";

const THREE = ["a", "b", "c"];
const LOST_WRITE = "write deadline_exceeded";

describe("a host that is gone", () => {
  test("costs only the writes of its first second, and gets calls soon after its return", () =>
    once(async (sim) => {
      const { load, caller } = await shop(sim, THREE);
      await load(1_000);
      const heal = sim.partition("c");
      const calls = await load(40_000);
      assert.deepEqual(failuresOf(calls), [LOST_WRITE, LOST_WRITE]);
      assert.ok(calls.every(({ error, took }) => error !== undefined || took < 2_700));
      assert.deepEqual(calls.slice(15).filter(({ took }) => took > 20), [], "no call probes the host");
      assert.match(caller.stderr, /node left out while it is silent/);
      heal();
      const healed = sim.elapsed;
      assert.ok(backAfter(await load(6_000), "c", healed) < 5_000);
    }));

  test("shows as silent in the decision, unless the call does without ejection", () =>
    once(async (sim) => {
      const { load, call } = await shop(sim, THREE);
      await load(1_000);
      sim.partition("c");
      void load(2_000);
      await sim.sleep(1_900);
      const reasons = [];
      const explain = ({ nodes }) => reasons.push(nodes.map(({ leftOutBy }) => leftOutBy).sort().join());
      await call("read", { explain });
      await call("read", { explain, ejection: false });
      assert.deepEqual(reasons.slice(0, 2), [",,silent", ",,"]);
    }));

  for (
    const [what, method, options] of [["a write", "write", {}], ["a read without retries", "read", {
      retries: 0,
    }]]
  ) {
    test(`keeps ${what} waiting, because the cut may heal`, () =>
      once(async (sim) => {
        const { load, call, ranTwice } = await shop(sim, THREE);
        await load(1_000);
        const heal = sim.partition("c");
        const calls = Promise.all(THREE.map(() => call(method, { timeout: 20_000, ...options })));
        await sim.sleep(5_000);
        heal();
        assert.deepEqual((await calls).map(({ by }) => by).sort(), THREE);
        assert.deepEqual(ranTwice(), []);
      }));
  }

  test("keeps a read waiting if there is no other node, and retries it when the host is back", () =>
    once(async (sim) => {
      const { call } = await shop(sim, ["a"]);
      await call("read");
      const heal = sim.partition("a");
      const read = call("read", { timeout: 60_000, retries: 1 });
      await sim.sleep(14_000);
      heal();
      const { by, took } = await read;
      assert.equal(by, "a");
      assert.ok(took < 19_000, `${took}: the kernel would send the call again only after 25 s`);
    }));

  test("costs no read of a burst that is larger than the budget of retries", () =>
    once(async (sim) => {
      const { load, call } = await shop(sim, ["a", "b"]);
      await load(1_000);
      sim.partition("b");
      assert.deepEqual(failuresOf(await Promise.all(Array.from({ length: 400 }, () => call("read")))), []);
    }));

  test("is found by calls whose timeout is shorter than a silence", () =>
    once(async (sim) => {
      const { load } = await shop(sim, THREE, { client: { ejection: { consecutiveFailures: 1_000 } } });
      await load(1_000);
      sim.partition("c");
      assert.ok(failuresOf(await load(5_000, { timeout: 50 })).length <= 4);
    }));

  test("costs no read without ejection, although it still gets calls", () =>
    once(async (sim) => {
      const { load } = await shop(sim, THREE, { client: { ejection: false } });
      await load(1_000);
      sim.partition("c");
      const failures = failuresOf(await load(6_000, { retries: 5 }));
      assert.deepEqual([failures.length > 5, [...new Set(failures)]], [true, [LOST_WRITE]]);
    }));
});

describe("a connection that a NAT has forgotten", () => {
  test("is replaced, and its reads are retried on the same node", () =>
    once(async (sim) => {
      const { load, ranTwice } = await shop(sim, ["a"]);
      await load(1_000);
      sim.forgetConnections("caller");
      const calls = await load(8_000);
      assert.deepEqual([...new Set(failuresOf(calls))], [LOST_WRITE]);
      assert.ok(failuresOf(calls).length <= 8);
      assert.ok(calls.every(({ error, took }) => error !== undefined || took < 2_000));
      assert.deepEqual(ranTwice(), []);
    }));

  test("hands the calls that it has not sent to the next one, also streams and calls without retries", () =>
    once(async (sim) => {
      const { call, methods } = await shop(sim, ["a"], { service: { limits: { maxStreams: 1 } } });
      await call("read");
      sim.forgetConnections("caller");
      void call("write");
      const items = (async function* () {
        yield* [1, 2];
      })();
      const [sum, write] = await Promise.all([
        methods.sum(items, { retries: 0 }),
        call("write", { retries: 0 }),
      ]);
      assert.deepEqual([sum, write.by], [3, "a"]);
    }));

  test("is found by a call that has long been waiting", () =>
    once(async (sim) => {
      const { call } = await shop(sim, ["a"]);
      const read = call("read", { wait: 10_000, timeout: 25_000 });
      await sim.sleep(5_000);
      sim.forgetConnections("a");
      const { by, took } = await read;
      assert.ok(by === "a" && took < 17_500, `${took}`);
    }));

  test("repeats no call if another process answers at the address, as behind a balancer", () =>
    once(async (sim) => {
      const { call, nodes, start, ran } = await shop(sim, ["a"]);
      await call("read");
      sim.forgetConnections("caller");
      nodes.a.crash();
      await start("a", "next").result;
      const waiting = call("read");
      await sim.sleep(1_500);
      assert.equal((await call("write")).by, "a");
      const { id, error } = await waiting;
      assert.deepEqual([error.status, ran.includes(id)], ["deadline_exceeded", false]);
    }));
});

describe("a node that is only busy", () => {
  test("loses no call and runs none twice, and new calls go to the other nodes", () =>
    once(async (sim) => {
      const { load, nodes, ranTwice, caller } = await shop(sim, THREE);
      await load(1_000);
      nodes.c.block(8_000);
      const woke = sim.elapsed + 8_000;
      const calls = await load(10_000, { timeout: 20_000 });
      assert.deepEqual([failuresOf(calls), ranTwice()], [[], []]);
      assert.deepEqual(calls.slice(15).filter(({ took }) => took > 20), []);
      assert.ok(backAfter(calls.filter(({ at }) => at > woke), "c", woke) < 1_000);
      assert.doesNotMatch(caller.stderr, /ejected/);
    }));

  test("gets its calls in order if it is the only one", () =>
    once(async (sim) => {
      const { load, nodes, ran } = await shop(sim, ["a"]);
      await load(500);
      nodes.a.block(10_000);
      assert.deepEqual(failuresOf(await load(11_000, { timeout: 20_000, retries: 0 })), []);
      assert.deepEqual(ran, ran.map((_, id) => id));
    }));

  test("runs the calls of a caller that has left meanwhile", () =>
    once(async (sim) => {
      const { call, nodes, ran, mesh } = await shop(sim, ["a"]);
      await call("read");
      nodes.a.block(5_000);
      for (let n = 0; n < 12; n++, await sim.sleep(250)) void call("write");
      void mesh[Symbol.asyncDispose]();
      await sim.sleep(3_000);
      assert.equal(ran.length, 13);
    }));

  test("keeps its reads when it removes its own record, and has said that it stops", () =>
    once(async (sim) => {
      const { load, call, nodes, ranTwice } = await shop(sim, ["a", "b"]);
      await load(1_000);
      const reads = Promise.all([1, 2].map(() => call("read", { wait: 500, timeout: 25_000 })));
      await sim.sleep(50);
      void (await nodes.b.result).stop();
      await sim.sleep(50);
      nodes.b.block(5_000);
      assert.deepEqual([failuresOf(await reads), ranTwice()], [[], []]);
    }));

  test("loses no call if it takes no further connection", () =>
    once(async (sim) => {
      const { load, nodes, ranTwice } = await shop(sim, ["a"], {
        service: { limits: { maxConnections: 1 } },
      });
      await load(500);
      nodes.a.block(3_000);
      assert.deepEqual([failuresOf(await load(5_000, { retries: 0 })), ranTwice()], [[], []]);
    }));

  test("loses its reads to another node when the registry removes it", () =>
    once(async (sim) => {
      const { load, call, nodes, remove } = await shop(sim, ["a", "b"]);
      await load(1_000);
      nodes.b.block(60_000);
      const reads = Promise.all([1, 2].map(() => call("read", { timeout: 25_000 })));
      await sim.sleep(6_000);
      await remove("b");
      const times = (await reads).map(({ by, took }) => `${by} ${Math.floor(took / 1_000)}`);
      assert.deepEqual(times.sort(), ["a 0", "a 6"]);
    }));

  test("is not taken for gone by a caller that is blocked itself", () =>
    once(async (sim) => {
      const { load, call, nodes, caller, ranTwice } = await shop(sim, ["a", "b"]);
      sim.setNetwork({ latency: [20, 20] });
      await load(1_000);
      nodes.b.block(9_000);
      const reads = Promise.all([1, 2].map(() => call("read", { timeout: 25_000 })));
      await sim.sleep(1_030);
      caller.block(3_000);
      assert.deepEqual([(await reads).map(({ by }) => by).sort(), ranTwice()], [["a", "b"], []]);
    }));
});

test("the timeout of a call says if its input was still being sent", () =>
  once(async (sim) => {
    const { methods, call, nodes } = await shop(sim, ["a"]);
    async function* items(count: number) {
      for (let n = 0; n < count; n++, await sim.sleep(10)) yield n;
    }
    await call("read");
    await assert.rejects(methods.sum(items(50), { timeout: 200 }), {
      detail: /within 200 ms: the input was still being sent/,
    });
    nodes.a.block(1_000);
    await assert.rejects(methods.sum(items(2), { timeout: 200 }), { detail: /within 200 ms$/ });
  }));

describe("a connect", () => {
  test("goes on when the call that began it has timed out", () =>
    once(async (sim) => {
      const { call } = await shop(sim, ["a"]);
      sim.setNetwork({ latency: [40, 40] });
      const first = await call("read", { timeout: 150 });
      await sim.sleep(300);
      assert.deepEqual([first.error.status, (await call("read", { timeout: 150 })).by], [
        "deadline_exceeded",
        "a",
      ]);
    }));

  test("that hangs does not keep calls from the node that replaces its host", () =>
    once(async (sim) => {
      const { load, nodes, start } = await shop(sim, ["a"]);
      nodes.a.block(600_000);
      const calls = load(20_000);
      await sim.sleep(10_000);
      sim.forgetConnections("a");
      nodes.a.crash();
      await start("a", "next").result;
      const started = sim.elapsed;
      assert.ok(backAfter(await calls, "a", started) < 4_500);
    }));

  test("to a node that is blocked loses no call that has the time", () =>
    once(async (sim) => {
      const { call, nodes } = await shop(sim, ["a"]);
      nodes.a.block(50_000);
      assert.equal((await call("write", { timeout: 60_000, retries: 0 })).by, "a");
    }));
});
