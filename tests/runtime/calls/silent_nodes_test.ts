/** What a caller does when a node sends nothing: its host is gone, its connection is dead, or it is only busy. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { byLabelWeight } from "../../../runtime/selector/weights.ts";
import { backAfter, failuresOf, once, shop } from "../../support/worlds/shop.ts";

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

describe("a busy node that the registry drops", () => {
  const LONG = { timeout: 25_000 };

  /** Each node that runs a call after the first ones is blocked for its time, and leaves the registry after 4 s. */
  async function reports(sim, times, options = {}) {
    const world = await shop(sim, THREE, options);
    await world.load(600);
    const blocked = [];
    world.onRun = (host) => {
      const time = times[blocked.push(host) - 1];
      if (time instanceof MuonError) throw time;
      if (time === undefined) return;
      world.nodes[host].block(time);
      void sim.sleep(4_000).then(() => world.remove(host));
    };
    return { ...world, blocked };
  }

  for (const [first, second, winner, took] of [[15_000, 15_000, 0, 15], [60_000, 8_000, 1, 12]]) {
    test(`loses a read to only one other node, and the answer after ${took} s wins`, () =>
      once(async (sim) => {
        const { call, blocked } = await reports(sim, [first, second]);
        const made = await call("read", LONG);
        assert.deepEqual([made.by, Math.floor(made.took / 1_000), blocked.length], [
          blocked[winner],
          took,
          2,
        ]);
      }));
  }

  test("keeps a write", () =>
    once(async (sim) => {
      const { call, blocked } = await reports(sim, [15_000]);
      assert.deepEqual([(await call("write", LONG)).by], blocked);
    }));

  test("fails a read at once if the other node's handler fails", () =>
    once(async (sim) => {
      const { call } = await reports(sim, [15_000, new MuonError("not_found", "no report")]);
      const { error, took } = await call("read", LONG);
      assert.deepEqual([error.detail, Math.floor(took / 1_000)], ["no report", 4]);
    }));

  test("fails a read with the error of its own handler, if that comes first", () =>
    once(async (sim) => {
      const world = await shop(sim, ["a", "b"]);
      await world.load(400);
      world.onRun = (host) => {
        if (host === "a") throw new MuonError("not_found", "no report");
      };
      world.nodes.a.block(8_000);
      void sim.sleep(4_000).then(() => world.remove("a"));
      const { error, took } = await world.call("read", { ...LONG, wait: 20_000 });
      assert.deepEqual([error.detail, Math.floor(took / 1_000), error.where.address], [
        "no report",
        8,
        `${sim.addressOf("a")}:8080`,
      ]);
    }));

  test("leaves a read to the other node if its own handler fails unexpectedly", () =>
    once(async (sim) => {
      const world = await shop(sim, ["a", "b"]);
      await world.load(400);
      world.onRun = (host) => {
        if (host === "a") throw new Error("its own call has timed out");
      };
      world.nodes.a.block(8_000);
      void sim.sleep(4_000).then(() => world.remove("a"));
      const { by, took } = await world.call("read", { ...LONG, wait: 10_000 });
      assert.deepEqual([by, Math.floor(took / 1_000)], ["b", 14]);
    }));

  const REFUSAL = new MuonError("resource_exhausted", "full", { notProcessed: true });

  test("still answers a read that the other nodes have refused", () =>
    once(async (sim) => {
      const { call, blocked } = await reports(sim, [15_000], { service: { maxConcurrentCalls: 1 } });
      const read = call("read", LONG);
      for (let n = 0; n < 2; n++) void call("write", { ...LONG, wait: 20_000 });
      assert.equal((await read).by, blocked[0]);
    }));

  test("answers a read during the pause before its retry", () =>
    once(async (sim) => {
      const policy = { backoff: 60_000, maxBackoff: 60_000 };
      const { call, blocked } = await reports(sim, [4_500], { client: { policy } });
      const { by, took } = await call("read", LONG);
      assert.deepEqual([[by], Math.floor(took / 500)], [blocked, 9]);
    }));

  test("answers a read that waits for its connection to the other node, which then gets no call", () =>
    once(async (sim) => {
      const { call, nodes, remove, ranTwice } = await shop(sim, ["a", "b"]);
      await call("read");
      nodes.b.block(12_000);
      nodes.a.block(8_000);
      void sim.sleep(4_000).then(() => remove("a"));
      const filters = [{
        name: "a first",
        keep: ({ node }, { tried }) => tried.length > 0 || isAt(sim, "a", node),
      }];
      const { by, took } = await call("read", { ...LONG, filters });
      await sim.sleep(6_000);
      assert.deepEqual([by, Math.floor(took / 1_000), ranTwice()], ["a", 8, []]);
    }));

  test("leaves a read to the other node when it crashes", () =>
    once(async (sim) => {
      const { call, blocked, nodes } = await reports(sim, [60_000, 8_000]);
      void sim.sleep(6_000).then(() => nodes[blocked[0]].crash());
      assert.equal((await call("read", LONG)).by, blocked[1]);
    }));

  for (
    const [end, endsAt, result] of [["its first answer", 20_000, "a"], ["its cancellation", 6_000, undefined]]
  ) {
    test(`has no attempt of a read left after ${end}`, () =>
      once(async (sim) => {
        const { call, ranTwice, nodes, remove, running } = await shop(sim, ["a", "b"]);
        await Promise.all([call("read"), call("read")]);
        const stop = new AbortController();
        const read = call("read", { ...LONG, wait: 10_000, signal: stop.signal });
        void sim.sleep(endsAt).then(() => stop.abort());
        await sim.sleep(100);
        nodes.a.block(7_000);
        await sim.sleep(4_000);
        await remove("a");
        await sim.sleep(1_000);
        assert.deepEqual([ranTwice().length, running()], [1, 2]);
        assert.equal((await read).by, result);
        await sim.sleep(2_000);
        assert.equal(running(), 0);
      }));
  }

  test("has no attempt of a read left after the other node's answer", () =>
    once(async (sim) => {
      const { call, ranTwice, nodes, remove, running } = await shop(sim, ["a", "b"]);
      await Promise.all([call("read"), call("read")]);
      nodes.a.block(10_000);
      void sim.sleep(4_000).then(() => remove("a"));
      assert.equal((await call("read", { ...LONG, wait: 5_000 })).by, "b");
      await sim.sleep(2_000);
      assert.deepEqual([ranTwice().length, running()], [1, 0]);
    }));

  test("loses a read whose interceptor has first tried it again", () =>
    once(async (sim) => {
      const twice = (next) => (invocation) => next(invocation).catch(() => next(invocation));
      const { call, blocked } = await reports(sim, [60_000], { client: { attemptInterceptors: [twice] } });
      assert.deepEqual([(await call("read", LONG)).by], blocked.slice(1));
    }));

  test("passes its answer through the interceptors of attempts, which run one at a time", () =>
    once(async (sim) => {
      const seen = [];
      const note = (next) => async (invocation) => {
        seen.push("begin");
        const output = await next(invocation).catch((
          error,
        ) => (seen.push(error.status), Promise.reject(error)));
        seen.push("answer");
        return `${output} at ${invocation.node.address}`;
      };
      const { call, blocked } = await reports(sim, [15_000, 15_000], {
        client: { attemptInterceptors: [note] },
      });
      seen.length = 0;
      assert.equal((await call("read", LONG)).by, `${blocked[0]} at ${sim.addressOf(blocked[0])}:8080`);
      assert.deepEqual(seen, ["begin", "unavailable", "begin", "answer"]);
    }));

  test("fails a read whose interceptor refuses every further attempt", () =>
    once(async (sim) => {
      let attempts = 0;
      const refuse = (next) => (invocation) =>
        (attempts = invocation.attempt) > 1 ? Promise.reject(REFUSAL) : next(invocation);
      const { call } = await reports(sim, [15_000], { client: { attemptInterceptors: [refuse] } });
      assert.deepEqual([(await call("read", LONG)).error.detail, attempts], ["full", 4]);
    }));

  for (const fails of [false, true]) {
    test(`answers a read while the next attempt's interceptor waits, and then ${fails ? "fails" : "goes on"}`, () =>
      once(async (sim) => {
        const slow = (next) => async (invocation) => {
          if (invocation.attempt !== 2) return await next(invocation);
          await sim.sleep(5_000);
          if (fails) throw new Error("no token");
          return await next(invocation);
        };
        const { call, blocked } = await reports(sim, [6_000], { client: { attemptInterceptors: [slow] } });
        const { by } = await call("read", LONG);
        await sim.sleep(100);
        assert.deepEqual([by], blocked);
      }));
  }
});

describe("a node of weight 0", () => {
  async function withDarkNode(sim) {
    const world = await shop(sim, ["a"], { client: { weights: [byLabelWeight("track", { dark: 0 })] } });
    await world.start("dark", "dark", { metadata: { track: "dark" } }).result;
    return world;
  }
  const servedBy = (calls) => [...new Set(calls.map(({ by, error }) => by ?? error.status))];

  for (const [caller, warmUp] of [["a connected caller", 500], ["a new caller", 0]]) {
    test(`gets no calls of ${caller} while the other node is busy`, () =>
      once(async (sim) => {
        const { load, nodes } = await withDarkNode(sim);
        await load(warmUp);
        nodes.a.block(8_000);
        assert.deepEqual(servedBy(await load(10_000, { timeout: 20_000 })), ["a"]);
      }));

    test(`gets the calls of ${caller} when the other node's host is gone`, () =>
      once(async (sim) => {
        const { load } = await withDarkNode(sim);
        await load(warmUp);
        sim.partition("a");
        const calls = await load(6_000);
        assert.deepEqual(servedBy(calls.filter(({ method }) => method === "read")), ["dark"]);
        assert.deepEqual(servedBy(calls.slice(warmUp > 0 ? 28 : 0)), ["dark"]);
      }));
  }

  test("gets no calls that have left one busy node for another", () =>
    once(async (sim) => {
      const { load, nodes, start } = await withDarkNode(sim);
      const b = start("b");
      await b.result;
      await load(500);
      nodes.a.block(8_000);
      assert.deepEqual(servedBy((await load(3_000, { timeout: 20_000 })).slice(15)), ["b"]);
      nodes.a.block(8_000);
      b.block(8_000);
      assert.deepEqual(servedBy(await load(6_000, { timeout: 20_000 })).sort(), ["a", "b"]);
    }));

  test("gets calls once timeouts have ejected the busy node", () =>
    once(async (sim) => {
      const { load, nodes } = await withDarkNode(sim);
      await load(500);
      nodes.a.block(60_000);
      assert.deepEqual(servedBy((await load(6_000, { timeout: 2_000 })).slice(30)), ["dark"]);
    }));
});

function isAt(sim, host, { address }) {
  return address.startsWith(`${sim.addressOf(host)}:`);
}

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
