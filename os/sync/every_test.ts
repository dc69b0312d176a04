import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  definitionOf,
  jsonLogger,
  Method,
  Service,
  SILENT,
} from "../../mod.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { inMemory, VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon } from "../../tests/support/command.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { Every, type EveryOptions, kv, lock, type Tick } from "../mod.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { lockStore } from "./lock_store.ts";

const totals = kv("totals", z.number());
const START = Date.parse("2026-10-24T00:00:00Z");
const HOUR = 3_600_000;

/** Nodes of a service with one job. `runs` has the time of each run, in ms since the start. */
function cluster(
  when: string | number,
  options: EveryOptions = {},
  work = (_tick: Tick, _ctx: Context): unknown => undefined,
) {
  const clock = new VirtualClock();
  let offset = START - clock.now();
  clock.wall = () => clock.now() + offset;
  const system = createVirtualSystem({ clock });
  const runs: number[] = [];
  const lines: string[] = [];
  @Service("shop")
  class Shop {
    @Every(when, options)
    report(tick: Tick, ctx: Context) {
      runs.push(tick.time - START);
      return work(tick, ctx);
    }
  }
  return {
    clock,
    system,
    runs,
    lines,
    jump: (ms: number) => offset += ms,
    scheduler: () => definitionOf(Shop).jobs![0]!.scheduler,
    mesh: () => connect({ ...inMemory(), system }),
    async node() {
      const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
      const service = createService({ ...inMemory(), log, system }).handle(
        Shop,
      );
      await service.start();
      return service;
    },
  };
}

/** Versions of a job. `runs` has the hours since the start at which it has run, each with its `time`. */
function deployments(options: EveryOptions = { catchUp: true }) {
  const clock = new VirtualClock({ start: START });
  const system = createVirtualSystem({ clock });
  const runs: number[][] = [];
  const hourOf = (time: number) => (time - START) / HOUR;
  const note = ({ time }: Tick) => void runs.push([hourOf(clock.wall()), hourOf(time)]);
  const classOf = (when: string, timezone = "UTC") => {
    @Service("shop")
    class Shop {
      @Every(when, { ...options, timezone })
      async report(tick: Tick) {
        note(tick);
        await sleep(clock, 1_000);
      }
    }
    return Shop;
  };
  const lastRun = async <T>(use: (runs: JsonDocuments<object>) => Promise<T>) => {
    await using mesh = await connect({ ...inMemory(), system });
    return await use(new JsonDocuments(mesh.use(lockStore).store, "muon.jobs/"));
  };
  return {
    runs,
    until: (hour: number) => clock.advance(START + hour * HOUR - clock.wall()),
    async node(when: string, timezone?: string) {
      const service = createService({ ...inMemory(), log: SILENT, system }).handle(classOf(when, timezone));
      await service.start();
      await clock.advance(0);
      return service;
    },
    /** Wakes the job as the edge does. `called` is the hour for which `Deno.cron` calls. */
    async wake(when: string, called?: number, afterEachUse = async () => {}) {
      await using mesh = await connect({ ...inMemory(), system });
      const { store } = mesh.use(lockStore);
      const use = store.use.bind(store);
      store.use = (...args) => use(...args).finally(afterEachUse);
      const schedule = mesh.use(definitionOf(classOf(when)).jobs![0]!.scheduler);
      if (called !== undefined) await schedule.since("shop/report", START + called * HOUR - 1);
      const run = (tick: Tick) => (note(tick), Promise.resolve("ok"));
      return hourOf(
        await schedule.runIfDue({ name: "shop/report", stopping: new AbortController().signal, run }),
      );
    },
    stored: () => lastRun(async (all) => (await all.get("shop/report"))!.value),
    /** Stores a run as 793fbd99 does. */
    storeOldRun: (hour: number, status = "ok") =>
      lastRun((all) => all.write("shop/report", { began: START + hour * HOUR, node: "old", status })),
  };
}

describe("a missed time", () => {
  /** Returns the runs of nodes that each have a schedule, a start and a stop. */
  async function runsOf(world, ...nodes) {
    for (const [when, from, to] of nodes) {
      await world.until(from);
      await using _ = await world.node(when);
      await world.until(to);
    }
    return world.runs;
  }

  test("runs once, also if it is the first time of a new job", async () => {
    for (const options of [{}, { catchUp: true }]) {
      const runs = await runsOf(deployments(options), ["0 3 * * *", 0, 2], ["0 3 * * *", 4, 5], [
        "0 3 * * *",
        6,
        7,
      ]);
      assert.deepEqual(runs, [[4, 3]]);
    }
  });

  test("from before the upgrade does not run by default, however often the node restarts", async () => {
    const world = deployments({});
    await world.storeOldRun(3);
    const runs = await runsOf(world, ["0 3 * * *", 28, 29], ["0 3 * * *", 30, 31], ["0 3 * * *", 52, 53]);
    assert.deepEqual(runs, [[52, 51]]);
  });

  test("is not a past time of a schedule that has changed before the first run", async () => {
    const runs = await runsOf(deployments({}), ["0 9 * * *", 0, 5], ["0 2 * * *", 6, 7], [
      "0 2 * * *",
      10,
      27,
    ]);
    assert.deepEqual(runs, [[26, 26]]);
  });
});

describe("a changed schedule", () => {
  test("catches up on none of its own earlier times, and on no later time of the old schedule", async () => {
    for (const changed of [["0 4 * * *"], ["0 3 * * *", "Etc/GMT+1"]]) {
      const { node, until, runs } = deployments();
      const old = await node("0 3 * * *");
      await until(12);
      const first = await node(...changed);
      await Promise.all([old.stop(), first.stop()]);
      await until(27.5);
      await using _second = await node(...changed);
      await until(36);
      assert.deepEqual(runs, [[3, 3], [28, 28]]);
    }
  });

  test("catches up on a time that was missed before the change, or after it", async () => {
    const { node, until, runs } = deployments();
    for (
      const [from, when, to] of [[0, "0 3 * * *", 12], [36, "0 4 * * *", 37], [38, "0 20 * * *", 39], [
        46,
        "0 20 * * *",
        47,
      ]]
    ) {
      await until(from);
      await using _ = await node(when);
      await until(to);
    }
    assert.deepEqual(runs, [[3, 3], [36, 27], [46, 44]]);
  });

  test("does not catch up if it has itself had no time since the last run", async () => {
    const { node, until, runs } = deployments();
    const old = await node("0 * * * *");
    await until(1.5);
    await old.stop();
    await until(3.5);
    await using _new = await node("0 12 * * *");
    await until(13);
    assert.deepEqual(runs, [[1, 1], [12, 12]]);
  });

  test("keeps its next time and the status of a run during which it is deployed", async () => {
    const { node, until, stored } = deployments();
    await using _old = await node("0 3 * * *");
    await until(3);
    await using _new = await node("0 4 * * *");
    await until(3.5);
    const { status, next } = await stored();
    assert.deepEqual([status, next], ["ok", START + 4 * HOUR]);
  });

  test("is not presumed after a run that is stored without its next time, however late that run began", async () => {
    for (const began of [3.001, 3.1, 20]) {
      for (const [start, expected] of [[26, []], [36, [[36, 27]]], [60, [[60, 27]]]]) {
        const { node, until, runs, storeOldRun } = deployments();
        await storeOldRun(began);
        await until(start);
        await using _ = await node("0 3 * * *");
        await until(start + 0.5);
        assert.deepEqual(runs, expected);
      }
    }
  });

  test("is known after such a run, once a node has started with the schedule before it", async () => {
    const { node, until, runs, storeOldRun } = deployments();
    await storeOldRun(3);
    await until(3.5);
    await (await node("0 3 * * *")).stop();
    await until(12);
    await using _ = await node("0 4 * * *");
    await until(29);
    assert.deepEqual(runs, [[28, 28]]);
  });

  test("is noted once, and never over a run that another node has just recorded", async () => {
    const { wake, until, stored, storeOldRun } = deployments();
    await wake("0 3 * * *");
    await until(3.5);
    await wake("0 3 * * *");
    let uses = 0;
    await wake("0 4 * * *");
    await wake("0 4 * * *", undefined, () => Promise.resolve(void uses++));
    assert.equal(uses, 1);
    await wake("0 5 * * *", undefined, async () => void (++uses === 2 && await storeOldRun(3.6)));
    assert.equal((await stored()).began, START + 3.6 * HOUR);
  });

  test("on the edge, begins when it is first seen, or with the time for which the platform calls", async () => {
    const { wake, until, runs } = deployments();
    await wake("0 3 * * *");
    await until(3);
    await wake("0 3 * * *");
    await until(12);
    assert.equal(await wake("0 4 * * *"), 28);
    await until(26.5);
    assert.equal(await wake("0 2 * * *", 26), 50);
    assert.deepEqual(runs, [[3, 3], [26.5, 26]]);
  });
});

describe("@Every", () => {
  test("runs once for each time on three nodes, goes on if one stops, and reports its runs", async () => {
    const { node, clock, runs, lines, scheduler } = cluster(10_000);
    await using a = await node();
    await using b = await node();
    await using _c = await node();
    await clock.advance(25_000);
    await a.stop();
    await clock.advance(20_000);
    assert.deepEqual([runs, lines], [[10_000, 20_000, 30_000, 40_000], []]);
    const facts = JSON.stringify(await scheduler().report!(b.use(scheduler())));
    assert.match(facts, /shop\/report.*next run \S+T00:00:50.*last run \S+T00:00:40\S+ on \S+ ok/);
  });

  test("follows the time zone, and runs once in the hour that daylight saving time repeats", async () => {
    const { node, clock, runs, jump } = cluster("30 2 * * *", { timezone: "Europe/Berlin" });
    await using _a = await node();
    for (let hour = 0; hour < 52; hour++) {
      await clock.advance(30_000);
      jump(HOUR - 30_000);
    }
    assert.deepEqual(runs.map((ms) => ms / HOUR), [0.5, 24.5, 49.5]);
  });

  test("waits for a future time if a node starts in the repeated hour", async () => {
    const { node, clock, runs, jump } = cluster("30 2 * * *", { timezone: "Europe/Berlin" });
    jump(25.25 * HOUR);
    await using _a = await node();
    await clock.advance(1_000);
    assert.deepEqual(runs, []);
  });

  test("repeats no run if the clock is set back, and makes one run for all times that it skips", async () => {
    const { node, clock, runs, jump } = cluster(10_000);
    await using _a = await node();
    await clock.advance(25_000);
    jump(-20_000);
    await using _b = await node();
    await clock.advance(30_000);
    jump(100_000);
    await clock.advance(20_000);
    assert.deepEqual(runs, [10_000, 20_000, 30_000, 40_000, 150_000]);
  });

  test("delays a run until the previous one has ended, and a stop waits for it", async () => {
    let active = 0;
    const { node, clock, runs, lines } = cluster(1_000, {}, async ({ lease }, ctx) => {
      assert.equal(++active, 1);
      await sleep(clock, 2_500);
      await ctx.use(totals).set("sum", active--, { lease });
    });
    const nodes = [await node(), await node()];
    await clock.advance(4_000);
    await Promise.all([...nodes.map((one) => one.stop()), clock.advance(3_000)]);
    assert.deepEqual([runs, active, lines], [[1_000, 2_000], 0, []]);
  });

  test("logs a run that throws or hangs, fences it, and goes on", async () => {
    let hung: [Tick, Context] | undefined;
    const { node, clock, runs, lines } = cluster(10_000, { timeout: 2_000 }, (tick, ctx) => {
      if (runs.length === 1) throw new Error("no paper");
      return runs.length === 2 && new Promise(() => hung = [tick, ctx]);
    });
    await using a = await node();
    await clock.advance(35_000);
    assert.equal(runs.length, 3);
    assert.match(lines.join(), /job failed.*no paper.*job failed.*did not finish within 2000 ms/s);
    assert.ok(hung![1].signal.aborted);
    await assert.rejects(a.use(totals).set("sum", 1, { lease: hung![0].lease }), { status: "aborted" });
  });

  test("makes up for times at which no node ran unless catchUp is false, and only once", async () => {
    for (const catchUp of [false, true, undefined]) {
      const { node, clock, runs } = cluster(10_000, { catchUp });
      const first = await node();
      await clock.advance(15_000);
      await first.stop();
      await clock.advance(30_000);
      await using _second = await node();
      await clock.advance(10_000);
      assert.deepEqual(runs, catchUp !== false ? [10_000, 20_000, 50_000] : [10_000, 50_000]);
    }
  });

  test("runIfDue gives a new job its first time, and runs each time once among all who ask", async () => {
    const { clock, scheduler, mesh } = cluster(2_000);
    const times: number[] = [];
    const run = ({ time }: Tick) => (times.push(time - START), Promise.resolve("ok"));
    const job = { name: "shop/report", stopping: new AbortController().signal, run };
    // Each ask has a mesh of its own, as on the edge.
    const ask = async () => {
      await using one = await mesh();
      return await one.use(scheduler()).runIfDue!(job) - START;
    };
    await clock.advance(500);
    assert.deepEqual([await ask(), times], [2_000, []]);
    await clock.advance(1_600);
    await Promise.all([ask(), ask(), ask()]);
    assert.deepEqual([await ask(), times], [4_000, [2_000]]);
    await clock.advance(9_000);
    assert.deepEqual([await ask(), await ask(), times], [12_000, 12_000, [2_000, 4_000]]);
  });

  test("shares its runs with a method of its stored name, and ignores an inherited name", async () => {
    const { node, clock, runs, system } = cluster(10_000, Object.create({ name: "Daily report" }));
    @Service("shop")
    class Renamed {
      @Every(10_000, { name: "report" })
      summary({ time }: Tick) {
        runs.push(time - START);
      }
    }
    await using old = await node();
    await using renamed = createService({ ...inMemory(), system, log: SILENT }).handle(Renamed);
    await renamed.start();
    await clock.advance(25_000);
    await old.stop();
    await clock.advance(10_000);
    assert.deepEqual(runs, [10_000, 20_000, 30_000]);
  });

  test("fails the start if it is used wrongly", async () => {
    await assert.rejects(cluster("daily").node(), /@Every\("daily"\) in the time zone UTC is invalid/);
    await assert.rejects(cluster("0 0 30 2 *").node(), /is invalid/);
    await assert.rejects(cluster("* * * * *", { timezone: "Mars" }).node(), /time zone Mars is invalid/);
    await assert.rejects(cluster(5).node(), /member "report": @Every needs .* at least 100 ms/);
    await assert.rejects(cluster(500, { timezone: "UTC" }).node(), /has no option timezone/);
    @Service("shop")
    class Shop {
      @Every(500)
      @Method()
      both() {}

      @Every(500)
      async *stream() {}
    }
    assert.throws(() => definitionOf(Shop), /"both" has @Every and another.*"stream" is a generator/s);
  });
});

describe("muon job", () => {
  const runNow = ({ system }) => runMuon("job shop report", { code: { ...inMemory(), system } });

  test("runs between the scheduled turns, replaces none, and waits longer than a call", async () => {
    const ended = [];
    const world = cluster(100_000, {}, async ({ lease }, ctx) => {
      await sleep(world.clock, 60_000);
      await ctx.use(totals).set("a", 1, { lease });
      ended.push(Math.round((world.clock.wall() - START) / 10_000) * 10);
    });
    const nodes = [await world.node(), await world.node()];
    await world.clock.advance(110_000);
    const printed = runNow(world);
    await until(async () =>
      (await Array.fromAsync(nodes[0].use(lockStore).store.list("muon.locks/"))).length > 1
    );
    await world.clock.advance(180_000);
    assert.match(await printed, /shop report is done/);
    assert.deepEqual([ended, world.runs[2]], [[160, 220, 280], 200_000]);
    for (const node of nodes) await node.stop();
  });

  test("settles a missed time, whose run it replaces", async () => {
    const world = cluster(HOUR);
    const first = await world.node();
    await world.clock.advance(0);
    await first.stop();
    await world.clock.advance(1.5 * HOUR);
    await using mesh = await world.mesh();
    // Hold the job's lock, so that the operator waits for it before the node has caught up.
    const lease = await mesh.use(lock("muon.jobs")).for("shop/report").acquire();
    await using node = await world.node();
    const result = node.use(world.scheduler()).runOnDemand("shop/report", new AbortController().signal);
    await world.clock.advance(100);
    await lease.release();
    await world.clock.advance(HOUR);
    assert.deepEqual([(await result).status, world.runs], ["ok", [HOUR, 2 * HOUR]]);
  });

  test("a stop waits for the run, although the command has ended", async () => {
    const world = cluster(
      HOUR,
      {},
      (_, ctx) => sleep(world.clock, 3_000).then(() => ctx.use(totals).set("a", 1)),
    );
    const node = await world.node();
    const printed = runMuon("job shop report --timeout 1s", {
      code: { ...inMemory(), system: world.system },
    });
    await until(() => world.runs.length === 1);
    await Promise.all([printed, world.clock.advance(1_500)]);
    assert.match(await printed, /may still be running/);
    await Promise.all([node.stop(), world.clock.advance(5_000)]);
    await using mesh = await world.mesh();
    assert.equal(await mesh.use(totals).get("a"), 1);
    assert.doesNotMatch(world.lines.join(), /job failed/);
  });
});
