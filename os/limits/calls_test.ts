import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Method, MuonError, Service } from "../../mod.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";
import { LimitWorld } from "../../tests/support/worlds/limit_world.ts";
import { away, never } from "../../tests/support/worlds/workflow_world.ts";
import { limit } from "../mod.ts";

const FULL = "resource_exhausted";

/** Starts a node. Its `client` calls only this node. */
async function start(world, limits, { name = "sms", work = () => {} } = {}) {
  const create = () => limit({ shared: true, by: (_, input) => input[0], ...limits });
  const interceptors = [create()];
  @Service(name)
  class Sms {
    @Method({ input: z.string(), interceptors })
    send() {
      return work();
    }
    @Method({ interceptors })
    async *follow() {
      yield 1;
      await work();
    }
    @Method({ interceptors: [create()] })
    apart() {}
  }
  const node = await world.node((service) => service.handle(Sms));
  const here = { name: "here", keep: (candidate) => candidate.node.address === node.service.address };
  return Object.assign(node, { client: node.service.client(name, { filters: [here], retries: 0 }) });
}

test("three nodes admit one burst together, and a refusal costs neither a turn nor a commit", async () => {
  await using world = new LimitWorld();
  const nodes = [];
  for (let n = 0; n < 3; n++) nodes.push(await start(world, { rate: 4 }));
  const statuses = await Promise.all(
    Array.from({ length: 30 }, (_, n) => statusOf(nodes[n % 3].client.send("a"))),
  );
  assert.deepEqual(statuses.sort(), [...Array(4).fill("ok"), ...Array(26).fill(FULL)]);
  const { client } = nodes[0];
  const { commits } = world;
  await assert.rejects(client.send("a"), {
    detail: "more than 4 requests a second",
    details: [{ type: "google.rpc.RetryInfo", value: { retryDelay: "0.250s" } }],
  });
  assert.equal(world.commits, commits);
  await client.send("b");
  await world.clock.advance(250);
  assert.deepEqual([await statusOf(client.send("a")), await statusOf(client.send("a"))], ["ok", FULL]);
});

for (
  const [limits, most] of [
    [{ rate: 10 / 86_400, burst: 10 }, "10 requests a day"],
    [{ rate: 24 / 86_400, burst: 24 }, "24 requests a day"],
    [{ rate: 7 / 3_600, burst: 1 }, "7 requests an hour"],
    [{ rate: 1 / 60, burst: 2 }, "1 request a minute"],
    [{ rate: 100 / 86_400, burst: 5 }, "100 requests a day"],
    [{ rate: 3 / (30 * 86_400), burst: 3 }, "3 requests in 30 days"],
    [{ rate: 1 / 7, burst: 1 }, "1 request in 7 seconds"],
    [{ rate: 2.5, burst: 1 }, "2.5 requests a second"],
  ]
) {
  test(`a refusal says "more than ${most}"`, async () => {
    await using world = new LimitWorld();
    const { client } = await start(world, limits);
    for (let n = 0; n < limits.burst; n++) await client.send("a");
    await assert.rejects(client.send("a"), { detail: `more than ${most}` });
  });
}

test("methods share a limit by its object, and services by its name", async () => {
  for (const [name, expected] of [[undefined, "ok"], ["provider", FULL]]) {
    await using world = new LimitWorld();
    const { client } = await start(world, { rate: 1, name });
    const other = await start(world, { rate: 1, name }, { name: "mail" });
    await client.send("a");
    assert.equal(await statusOf(Array.fromAsync(client.follow("a"))), FULL);
    assert.equal(await statusOf(client.apart("a")), expected);
    assert.equal(await statusOf(other.client.send("a")), expected);
  }
});

test("a stream keeps its lease until it ends, and a failure ends a lease", async () => {
  await using world = new LimitWorld();
  const end = Promise.withResolvers();
  const { client } = await start(world, { concurrency: 1 }, { work: () => end.promise });
  const stream = client.follow("a")[Symbol.asyncIterator]();
  await stream.next();
  await assert.rejects(client.send("a"), { status: FULL, detail: "more than 1 requests at a time" });
  end.resolve();
  await stream.next();
  assert.equal(await statusOf(client.send(["a"])), "invalid_argument");
  await client.send("a");
});

test("calls fail while the store is away, but a result does not wait for a silent store", async () => {
  await using world = new LimitWorld();
  const node = await start(world, { concurrency: 1 }, { work: () => void (node.around = never) });
  const status = statusOf(node.client.send("a", { timeout: 1_000 }));
  await world.clock.advance(6_000);
  assert.equal(await status, "ok");
  const other = await start(world, { rate: 1 });
  other.around = away;
  await assert.rejects(other.client.send("b"), { status: "unavailable", id: "muon.limit" });
  assert.equal(world.logged(/cannot be counted/).length, 2);
});

test("if by fails, an invalid input is the caller's fault, and a valid input does not pass", async () => {
  for (const shared of [true, false]) {
    await using world = new LimitWorld();
    const { client } = await start(world, {
      rate: 9,
      shared,
      by: (_, input) => Promise.resolve(input.length),
    });
    assert.equal(await statusOf(client.send(null)), "invalid_argument");
    assert.equal(await statusOf(client.send([])), "invalid_argument");
    await assert.rejects(client.send("a"));
    assert.equal(world.logged(/by must return a text/).length, 1);
  }
});

test("a shared limit refuses wrong options", () => {
  for (
    const wrong of [
      { shared: 1 },
      { name: "" },
      { rate: undefined },
      ...[0, 1.5, 1_001].map((concurrency) => ({ concurrency })),
    ]
  ) {
    assert.throws(
      () => limit({ rate: 1, shared: true, ...wrong }),
      new RegExp(`${Object.keys(wrong)[0]} must`),
    );
  }
  assert.throws(() => limit({ shared: true, concurrency: 1, burst: 2 }), /rate must/);
  assert.throws(() => limit({ rate: 1, concurrency: 1 }), /need shared: true/);
});

test("a gate is stored for as long as it holds calls back", async () => {
  await using world = new LimitWorld();
  const { client } = await start(world, { rate: 1 / 60 });
  await client.send("a");
  await world.clock.advance(59_000);
  assert.equal(await statusOf(client.send("a")), FULL);
});

test("by can refuse a call itself, whatever its input is", async () => {
  await using world = new LimitWorld();
  const by = () => Promise.reject(new MuonError("unauthenticated", "Log in first"));
  const { client } = await start(world, { rate: 1, by });
  assert.equal(await statusOf(client.send(null)), "unauthenticated");
});

test("a higher rate applies to a key that has used up a lower rate", async () => {
  await using world = new LimitWorld();
  const slow = await start(world, { rate: 1 / 3_600, burst: 2 });
  await Promise.all([slow.client.send("a"), slow.client.send("a")]);
  const { client } = await start(world, { rate: 10, burst: 1 });
  await assert.rejects(client.send("a"), {
    details: [{ type: "google.rpc.RetryInfo", value: { retryDelay: "0.100s" } }],
  });
  for (let n = 0; n < 3; n++) {
    await world.clock.advance(100);
    assert.deepEqual([await statusOf(client.send("a")), await statusOf(client.send("a"))], ["ok", FULL]);
  }
});

test("nodes with two rates together keep the higher rate, also if the lower rate has a large burst", async () => {
  await using world = new LimitWorld();
  const nodes = [await start(world, { rate: 1 / 60, burst: 5 }), await start(world, { rate: 2, burst: 1 })];
  const passed = [0, 0];
  for (let n = 0; n < 200; n++) {
    if (await statusOf(nodes[n % 2].client.send("a")) === "ok") passed[n % 2]++;
    await world.clock.advance(50);
  }
  assert.deepEqual(passed, [5, 19]);
});
