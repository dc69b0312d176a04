/** Nodes of the last release and current nodes that work off one backlog behind a limit. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { optionsOf, releaseIn } from "./stored/release.ts";
import { keepAlive } from "../support/keep_alive.ts";
import { lastRelease } from "../support/releases.ts";

/** Checks that no two seconds have more than their turns. A limit tolerates 250 ms, and handlers begin a little late. */
function assertRate(began, rate) {
  const times = [...began.values()];
  const most = Math.max(
    ...times.map((from) => times.filter((time) => time >= from && time < from + 2_000).length),
  );
  assert.ok(most <= 2.5 * rate + 1, `${most} in two seconds`);
}

/** Returns functions that start nodes on one store and one broker, and when each event or run has begun. */
function cluster(old, name) {
  const began = new Map();
  const running = { now: 0, most: 0 };
  const url = (part) => `sqlite://${join(old.folder, `${name}-${part}.db`)}`;
  const create = async (muon, more = {}) =>
    muon.createService({
      ...await optionsOf(muon, { broker: url("events"), settings: { kv: url("kv") } }),
      ...more,
    });

  async function subscriber(folder, limits, takes = 0) {
    const muon = await releaseIn(folder);
    const service = (await create(muon, { name: "mailer" })).subscribe("mail", async (id) => {
      began.set(id, Date.now());
      running.most = Math.max(running.most, ++running.now);
      await sleep(takes);
      running.now--;
    }, { queue: "mail", interceptors: [muon.limit({ ...limits, shared: true })] });
    await service.start();
    return service;
  }

  async function worker(folder, limit) {
    const muon = await releaseIn(folder);
    @muon.Service("mailer")
    class Mailer {
      @muon.Workflow({ limit })
      async send(_, flow) {
        await flow.step("send", () => void began.set(flow.id, Date.now()));
        // The end of a run must not be what lets the next runs in.
        await flow.sleep("pause", 3_600_000);
      }
    }
    const service = (await create(muon)).handle(Mailer);
    await service.start();
    const run = (id) => muon.workflows(service, "mailer").send(id);
    return { run, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() };
  }

  return { began, running, subscriber, worker };
}

const ids = (prefix, count) => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
const publish = (service, events) => Promise.all(events.map((id) => service.publish("mail", id)));
const start = (node, runs) => Promise.all(runs.map((id) => node.run(id).start()));

const old = lastRelease();
const { skip, commit } = old;

test(`events keep their rate beside a node of ${commit} that has booked far ahead`, { skip }, async () => {
  using _ = keepAlive();
  const { began, subscriber } = cluster(old, "rate");
  const limits = { rate: 20, burst: 1 };
  await using released = await subscriber(old.folder, limits);
  await publish(released, ids("old", 350));
  await sleep(1_000);
  await using current = await subscriber(ROOT, limits);
  await publish(current, ids("new", 100));
  await until(() => began.size === 450, { what: "all events" });
  assertRate(began, 20);
});

test(
  `new events do not wait for the turns that ${commit} has booked at a lower rate`,
  { skip },
  async () => {
    using _ = keepAlive();
    const { began, subscriber } = cluster(old, "raised");
    await using released = await subscriber(old.folder, { rate: 1 });
    await publish(released, ids("old", 300));
    await sleep(3_000);
    await released.stop();
    await using current = await subscriber(ROOT, { rate: 20, burst: 1 });
    await publish(current, ids("new", 100));
    await until(() => ids("new", 100).every((id) => began.has(id)), { what: "the new events" });
    assertRate(began, 20);
  },
);

test(`events keep their concurrency beside a node of ${commit}`, { skip }, async () => {
  using _ = keepAlive();
  const { began, running, subscriber } = cluster(old, "slots");
  await using released = await subscriber(old.folder, { concurrency: 5 }, 200);
  await publish(released, ids("old", 100));
  await using current = await subscriber(ROOT, { concurrency: 5 }, 200);
  await publish(current, ids("new", 100));
  await until(() => began.size === 200, { what: "all events" });
  assert.equal(running.most, 5);
});

for (const [name, first, second] of [["an upgrade", old.folder, ROOT], ["a rollback", ROOT, old.folder]]) {
  test(`runs keep their rate in ${name} with ${commit}, and all begin`, { skip }, async () => {
    using _ = keepAlive();
    const { began, worker } = cluster(old, name.replace(" ", "-"));
    const limit = { rate: 10, burst: 1 };
    const zero = Date.now();
    await using leaving = await worker(first, limit);
    await start(leaving, ids("a", 60));
    await using staying = await worker(second, limit);
    await start(leaving, ids("b", 20));
    await start(staying, ids("c", 20));
    await until(() => began.size >= 85, { what: "most runs" });
    await leaving[Symbol.asyncDispose]();
    await until(() => began.size === 100, { what: "all runs" });
    const early = [...began.values()].filter((time, n) => time < zero + 100 * n);
    assert.deepEqual(early, []);
  });
}
