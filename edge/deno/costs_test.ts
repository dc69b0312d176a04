/** The table of costs in the guide has what a service on `deno` reads and commits. */
// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { z } from "zod";
import { type Context, Method, Service, system } from "../mod.ts";
import type { HasCore } from "../core/core.ts";
import { SILENT } from "../../runtime/base/log/log.ts";
import { type Bill, BilledDenoKv } from "../../tests/support/fakes/billed_deno_kv.ts";
import { allow, auth, Every, kv, type Tick } from "../../os/mod.ts";
import { deno } from "./mod.ts";

const DAY = 86_400_000;
const likes = kv("likes", z.number());

/** Calls `deno` with a platform that has Deno KV and `Deno.cron`, and with a clock that stands at midnight. */
function deploy(service: object) {
  const database = new BilledDenoKv();
  const { clock } = database;
  clock.jump(DAY - clock.wall() % DAY);
  const crons: { schedule: string; backoffSchedule: number[]; call: () => Promise<void> }[] = [];
  const platform = {
    ...system().platform,
    openDenoKv: () => Promise.resolve(database),
    cron: (_name, schedule, options, call) => crons.push({ schedule, ...options, call }),
  };
  const app = deno(service, { log: SILENT, public: "all", system: { ...system(), clock, platform } });
  const start = async () => (await (app as HasCore).coreOf()).visit(() => {}).mesh;
  return { database, clock, crons, app, start };
}

@Service("pages", { uses: [likes] })
class Pages {
  @Method()
  async count(_: void, ctx: Context) {
    return await ctx.use(likes).get("1");
  }
}

@Service("admin")
class Admin {
  @Method({ interceptors: [allow("admin")] })
  reset() {}
}

@Service("reports")
class Reports {
  readonly times: number[] = [];

  @Every(DAY)
  daily({ time }: Tick) {
    this.times.push(time);
  }
}

async function costsOfBucket(): Promise<Record<string, Bill>> {
  const { database, clock, start } = deploy(Pages);
  const bucket = (await start()).use(likes);
  const fill = (length: number) => Promise.all(Array.from({ length }, (_, n) => bucket.set(`${n}`, n)));
  await fill(2_000);
  await clock.nextTurn();
  await clock.advance(20_000);
  const watch = bucket.watch("1")[Symbol.asyncIterator]();
  return {
    "`get`": await database.billOf(() => bucket.get("1")),
    "`set`": await database.billOf(() => bucket.set("1", 1)),
    "100 concurrent calls of `set`": await database.billOf(() => fill(100)),
    "`update`": await database.billOf(() => bucket.update("1", (count = 0) => count + 1)),
    "`list` of a prefix with 11 keys": await database.billOf(() =>
      Array.fromAsync(bucket.list({ prefix: "199" }))
    ),
    "an idle minute": await database.billOf(() => clock.advance(60_000)),
    "the start of a `watch` of one key": await database.billOf(() => watch.next()),
    "`set` of a watched key": await database.billOf(() => Promise.all([watch.next(), bucket.set("1", 5)])),
  };
}

async function costsOfLogin(): Promise<Record<string, Bill>> {
  const { database, clock, app, start } = deploy(Admin);
  const token = await (await start()).use(auth).issue({ id: "ada", scopes: ["admin"] });
  const call = async () => {
    const init = { method: "POST", headers: { authorization: `Bearer ${token}` } };
    assert.ok((await app.fetch(new Request("http://localhost/admin.Admin/Reset", init))).ok);
  };
  await call();
  await clock.nextTurn();
  await clock.advance(20_000);
  return {
    "the check of a token by `allow`": await database.billOf(call),
    "an idle minute with `allow`": await database.billOf(() => clock.advance(60_000)),
  };
}

async function costsOfJob(): Promise<Record<string, Bill>> {
  const { database, clock, crons: [cron] } = deploy(Reports);
  await cron!.call();
  clock.jump(DAY);
  return { "a run of a job": await database.billOf(cron!.call) };
}

test("a logout holds at once, and leaves nothing to retry in a system without a broker", async () => {
  const { database, clock, start } = deploy(Admin);
  const tokens = (await start()).use(auth);
  const token = await tokens.issue({ id: "ada" });
  await tokens.verify(token);
  await tokens.revoke(token);
  await assert.rejects(tokens.verify(token), { status: "unauthenticated" });
  await import("../core/internal/system_broker.ts");
  await clock.nextTurn();
  await clock.advance(70_000);
  assert.deepEqual(await database.billOf(() => clock.advance(60_000)), { reads: 30, commits: 0 });
});

test("the reference says what each operation costs", async () => {
  const page = readFileSync(new URL("../../docs/reference/edge.md", import.meta.url), "utf8");
  const rows = Array.from(
    page.matchAll(/^\| (.+?) +\| +(\d+) +\| +(\d+) +\|$/gm),
    ([, name, reads, commits]) => [name, { reads: Number(reads), commits: Number(commits) }],
  );
  const counted = { ...await costsOfBucket(), ...await costsOfLogin(), ...await costsOfJob() };
  assert.deepEqual(counted, Object.fromEntries(rows));
});

for (const [name, offset] of Object.entries({ "on time": 200, early: -2_000, late: 300_000 })) {
  test(`a daily job has one call a day, and runs if its very first call is ${name}`, async () => {
    const reports = new Reports();
    const { clock, crons, start } = deploy(reports);
    assert.deepEqual(crons.map(({ schedule }) => schedule), ["0 0 * * *"]);
    const midnight = clock.wall();
    clock.jump(offset);
    await start();
    let isDone = false;
    const called = crons[0]!.call().finally(() => isDone = true);
    while (!isDone) {
      await clock.nextTurn();
      await clock.advance(100);
    }
    await called;
    assert.deepEqual(reports.times, [midnight]);
  });
}

test("a call that finds the store away fails, so that Deno repeats it after a delay", async () => {
  const reports = new Reports();
  const { database, clock, crons: [cron] } = deploy(reports);
  await cron!.call();
  clock.jump(DAY);
  database.before = () => Promise.reject(new Error("reset"));
  await assert.rejects(cron!.call(), /reset/);
  database.before = () => {};
  await clock.advance(cron!.backoffSchedule[0]!);
  await cron!.call();
  assert.equal(reports.times.length, 2);
});

test("an instance without requests makes up for a missed time after a minute", async () => {
  const reports = new Reports();
  const { clock, crons: [cron] } = deploy(reports);
  await cron!.call();
  clock.jump(1.5 * DAY);
  await clock.advance(60_000);
  for (let turn = 0; turn < 1_000 && reports.times.length < 2; turn++) await clock.nextTurn();
  assert.equal(reports.times.length, 2);
});
