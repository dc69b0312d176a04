import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, MuonError, safe, SILENT } from "../../mod.ts";
import { sleep } from "../../plugin.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, storeWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { allow, auth, kv, once } from "../mod.ts";
import { CLAIM_GRACE_PERIOD } from "./internal/claims.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const K = { idempotencyKey: "k" };
const ONCE = { interceptors: [once({ compare: () => "anyone" })] };
const count = (_input, _ctx, run) => run;
const away = () => new MuonError("unavailable", "away");

test("a repeat on another node gets the response with its types, and only the handler's headers", async () => {
  let calls = 0;
  const outer = (next) => (call) => {
    call.context.setHeader({ "x-call": String(++calls), "set-cookie": `call=${calls}` });
    return next(call);
  };
  const output = {
    at: new Date(5),
    small: 5n,
    large: 2n ** 70n,
    bytes: new Uint8Array([1]),
    map: new Map([[1, 2]]),
  };
  await using w = await twoNodes({ interceptors: [outer, once({ compare: () => "anyone" })] }, (_, ctx) => {
    ctx.setHeader([["location", "/1"], ["set-cookie", "a=1"], ["set-cookie", "b=2"]]);
    ctx.setTrailer({ cost: "3" });
    return output;
  });
  const first = w.shop.run({ a: 1, b: 2 }, K);
  assert.equal((await first.header).has("idempotent-replayed"), false);
  const repeat = w.shop.run({ b: 2, a: 1 }, K);
  assert.deepEqual(await repeat, await first);
  assert.deepEqual([(await repeat).at, (await repeat).small], [output.at, 5n]);
  assert.deepEqual((await repeat.header).toJSON(), {
    "x-call": "2",
    "set-cookie": "call=2\ta=1\tb=2",
    "idempotent-replayed": "true",
    location: "/1",
  });
  assert.equal((await repeat.trailer).get("cost"), "3");
  assert.equal(w.runs.length, 1);
});

test("concurrent calls wait for the first; another input or method is refused at once", async () => {
  const gate = Promise.withResolvers();
  await using w = await twoNodes(ONCE, () => gate.promise);
  const calls = Promise.all([1, 2, 3, 4].map(() => w.shop.run("tea", K)));
  await w.clock.advance(1_000);
  await assert.rejects(w.shop.run("coffee", K), { status: "invalid_argument", id: "muon.once" });
  await assert.rejects(w.shop.other("tea", K), { status: "invalid_argument", id: "muon.once" });
  gate.resolve("done");
  await w.clock.advance(250);
  assert.deepEqual(await calls, ["done", "done", "done", "done"]);
  assert.equal(w.runs.length, 1);
});

test("a key expires, and each call without one gets its own", async () => {
  await using w = await twoNodes({ interceptors: [once({ compare: () => "anyone", ttl: 60_000 })] }, count);
  assert.equal(await w.shop.run(1, K), 1);
  await w.clock.advance(59_999);
  assert.equal(await w.shop.run(1, K), 1);
  await w.clock.advance(60_001);
  assert.deepEqual([await w.shop.run(1, K), await w.shop.run(1), await w.shop.run(1)], [2, 3, 4]);
});

test("each repeat renews a key, whether it has a response or a failure", async () => {
  const options = { interceptors: [once({ ttl: 60_000, by: () => "all" })] };
  for (const [handler, repeated] of [[count, "ok"], [() => undefined.x, "aborted"]]) {
    await using w = await twoNodes(options, handler);
    await statusOf(w.shop.run(1, K));
    for (const _repeat of [1, 2, 3]) {
      await w.clock.advance(59_000);
      assert.deepEqual([await statusOf(w.shop.run(1, K)), w.runs.length], [repeated, 1]);
    }
    await w.clock.advance(61_000);
    await statusOf(w.shop.run(1, K));
    assert.equal(w.runs.length, 2);
  }
});

test("each account has its own keys, whatever its token, and a repeat passes the guard", async () => {
  await using w = await twoNodes({ interceptors: [allow("buy"), once({ compare: () => "anyone" })] }, count);
  const as = async (id, scopes) => ({ ...K, ...bearer(await w.mesh.use(auth).issue({ id, scopes })) });
  assert.equal(await w.shop.run(1, await as("ada", ["buy"])), 1);
  assert.equal(await w.shop.run(1, await as("bob", ["buy"])), 2);
  assert.equal(await w.shop.run(1, await as("ada", ["buy", "sell"])), 1);
  assert.equal(await statusOf(w.shop.run(1, await as("ada", []))), "permission_denied");
  assert.equal(await statusOf(w.shop.run(1, K)), "unauthenticated");
});

test("errors that are results are stored, also those of inner calls", async () => {
  const errors = { Busy: { status: "resource_exhausted", data: z.object({ until: z.date() }) } };
  await using w = await twoNodes({ ...ONCE, errors }, (input, ctx) => {
    if (input === "declared") throw ctx.error("Busy", { until: new Date(7) });
    if (input === "inner") return ctx.call("shop", "Shop.Other", "own");
    throw new MuonError("not_found", "no tea", { details: [{ type: "t", value: 1 }] });
  });
  for (const input of ["declared", "own", "inner"]) {
    const failure = () => w.shop.run(input, { idempotencyKey: input }).catch((error) => error.toJSON());
    assert.deepEqual(await failure(), await failure());
  }
  const { error } = await safe(w.shop.run("declared", { idempotencyKey: "declared" }));
  assert.deepEqual([error.type, error.data], ["Busy", { until: new Date(7) }]);
  assert.equal(await statusOf(w.shop.run("inner", { idempotencyKey: "inner" })), "internal");
  assert.deepEqual(w.runs, ["declared", "own", "inner", "own"]);
});

test("after an unexpected failure, only an idempotent method runs again", async () => {
  for (const idempotent of [false, true]) {
    await using w = await twoNodes(
      { ...ONCE, idempotent },
      (_, __, run) => run > 1 ? "ok" : JSON.parse("secret"),
    );
    assert.equal(await statusOf(w.shop.run(1, K)), "internal");
    if (idempotent) assert.equal(await w.shop.run(1, K), "ok");
    else {await assert.rejects(w.shop.run(1, K), {
        status: "aborted",
        detail: /failed with internal, and may have/,
      });}
  }
});

test("an invalid input, and an error with notProcessed, free the key", async () => {
  await using w = await twoNodes({ ...ONCE, input: z.number() }, (_, __, run) => {
    if (run === 1) throw new MuonError("unavailable", "closed", { notProcessed: true });
    return "ok";
  });
  assert.equal(await statusOf(w.shop.run("1", K)), "invalid_argument");
  assert.equal(await statusOf(w.shop.run(1, K)), "unavailable");
  assert.equal(await w.shop.run(1, K), "ok");
});

test("the handler outlives its caller, and a response after the deadline is stored", async () => {
  const notes = kv("notes", z.string());
  let gate = Promise.withResolvers();
  await using w = await twoNodes(ONCE, async (input, ctx) => {
    await gate.promise;
    if (input === "gone") await ctx.use(notes).set("a", "b");
    return ctx.signal.aborted;
  });
  const caller = new AbortController();
  const gone = statusOf(w.shop.run("gone", { ...K, signal: caller.signal }));
  await w.clock.advance(1);
  caller.abort();
  assert.equal(await gone, "canceled");
  await w.clock.advance(1);
  gate.resolve();
  await w.clock.advance(1);
  assert.equal(await w.shop.run("gone", K), false);

  gate = Promise.withResolvers();
  const late = { idempotencyKey: "late", timeout: 100 };
  const first = statusOf(w.shop.run("late", late));
  await w.clock.advance(30_001 + CLAIM_GRACE_PERIOD);
  assert.equal(await first, "deadline_exceeded");
  await assert.rejects(w.shop.run("late", late), { status: "aborted", detail: /has not ended in its time/ });
  gate.resolve();
  // The repeat has renewed the claim, so the first write of the response conflicts.
  await w.clock.advance(101);
  assert.equal(await w.shop.run("late", late), true);
  assert.deepEqual(w.runs, ["gone", "late"]);
});

test("a caller's timeout can extend the handler's time, and not shorten it", async () => {
  for (const [method, caller, time] of [[undefined, 100, 30_000], [9_000, 100, 9_000], [100, 9_000, 9_000]]) {
    await using w = await twoNodes({ ...ONCE, timeout: method }, async (input, ctx) => {
      if (input === "inner") return "done";
      const remaining = ctx.remaining();
      await sleep(w.clock, time - 10);
      return [remaining, await ctx.call("shop", "Shop.Other", "inner")];
    });
    const first = statusOf(w.shop.run(1, { ...K, timeout: caller }));
    await w.clock.advance(200);
    const repeat = w.shop.run(1, { ...K, timeout: 60_000 });
    for (const ms of [time - 210, 1, 250]) await w.clock.advance(ms);
    assert.deepEqual([await first, await repeat], [caller < time ? "deadline_exceeded" : "ok", [
      time,
      "done",
    ]]);
  }
});

test("a response that is too large reaches only the first caller", async () => {
  for (const [options, can] of [[{ maxBytes: 1_000 }, {}], [{}, { maxValue: 1_000 }]]) {
    await using w = await twoNodes(
      { interceptors: [once({ by: () => "all", ...options })] },
      () => "a".repeat(1_000),
      {
        process: storeWith(can),
      },
    );
    assert.equal((await w.shop.run(1, K)).length, 1_000);
    await assert.rejects(w.shop.run(1, K), { status: "already_exists", detail: /could not be kept/ });
    assert.equal(w.world.logged(/response is not kept.*the limit is 1000/).length, 1);
  }
});

test("a store that fails: no run without a claim, no lost response, no key that stays claimed", async () => {
  const faults = [];
  const process = storeWith({}, async (name, work) => {
    const fault = name === "commit" ? faults.shift() : undefined;
    const result = fault === "before" ? undefined : await work();
    if (fault !== undefined) throw away();
    return result;
  });
  await using w = await twoNodes(ONCE, count, { process });
  faults.push("after");
  assert.equal(await statusOf(w.shop.run(1, K)), "unavailable");
  await w.clock.advance(100);
  faults.push(undefined, "before", "before");
  assert.equal(await w.shop.run(1, K), 1);
  await w.clock.advance(1_100);
  assert.equal(await w.shop.run(1, K), 1);
});

test("the key is not forwarded: inner calls get their own", async () => {
  await using w = await twoNodes(ONCE, async (input, ctx) => {
    const key = ctx.metadata.get("idempotency-key");
    if (input === "inner") return key;
    return [
      key,
      await ctx.call("shop", "Shop.Other", "inner"),
      await ctx.call("shop", "Shop.Other", "inner"),
    ];
  });
  assert.equal(new Set(await w.shop.run("outer", K)).size, 3);
});

test("through the gateway, the header may have quotes", async () => {
  const options = { http: "POST /orders", interceptors: [once({ compare: () => "anyone" })] };
  await using w = await twoNodes(options, count, { members: ["run"] });
  await using gateway = await testGateway({ mesh: w.mesh, clock: w.clock });
  const post = async (key, body = "{}") => {
    const headers = {
      "content-type": "application/json",
      ...key !== undefined && { "Idempotency-Key": key },
    };
    const request = new Request("http://127.0.0.1/orders", { method: "POST", headers, body });
    const response = await gateway.fetch(request, { peer: { address: "127.0.0.1:1" } });
    const result = await response.json();
    return response.ok ? [result, response.headers.get("idempotent-replayed")] : response.status;
  };
  assert.deepEqual([await post('"a"'), await post("a")], [[1, null], [1, "true"]]);
  assert.deepEqual([await post("a", '{"b":1}'), await post("a".repeat(256)), await post('""')], [
    400,
    400,
    400,
  ]);
  assert.deepEqual([await post(), await post()], [[2, null], [3, null]]);
});

test("a required key must come from the caller, also behind the gateway", async () => {
  const options = { http: "POST /orders", interceptors: [once({ compare: () => "anyone", required: true })] };
  await using w = await twoNodes(options, count, { members: ["run"] });
  await assert.rejects(w.shop.run(), {
    status: "invalid_argument",
    detail: /needs the header Idempotency-Key/,
  });
  assert.deepEqual([await w.shop.run(1, K), await w.shop.run(1, K)], [1, 1]);
  await using gateway = await testGateway({ mesh: w.mesh, clock: w.clock });
  const send = (path, init) => gateway.fetch(new Request(`http://127.0.0.1${path}`, init));
  assert.equal((await send("/orders", { method: "POST" })).status, 400);
  assert.equal(
    await (await send("/orders", { method: "POST", headers: { "idempotency-key": "a" } })).json(),
    2,
  );
  const { paths } = await (await send("/openapi.json")).json();
  assert.equal(paths["/orders"].post.parameters.at(-1).required, true);
});

test("what cannot work is refused at the start", async () => {
  await using world = new AuthWorld();
  const start = (definition, options) =>
    world.serve((service) => service.handle(definition, { run() {} }), options);
  const own = (next) => next;
  await assert.rejects(
    start(shopWith({ interceptors: [once({ compare: () => "anyone" }), own] })),
    /"run": once\(\) must be the last/,
  );
  await assert.rejects(
    start(shopWith({ interceptors: [once({ compare: () => "anyone" }), once({ compare: () => "anyone" })] })),
    /must be the last/,
  );
  await assert.rejects(start(shopWith({}, ONCE)), /must be the last/);
  await assert.rejects(start(shopWith({}), ONCE), /must be the last/);
  await assert.rejects(
    connect({ ...inMemory(), log: SILENT, callInterceptors: [once({ compare: () => "anyone" })] }),
    /must be the last/,
  );
  await assert.rejects(start(shopWith({ ...ONCE, kind: "client" })), /does not work with streams/);
  await assert.rejects(start(shopWith(ONCE, { forward: ["Idempotency-Key"] })), /in forward/);
  await assert.rejects(start(shopWith(ONCE), storeWith({ evicts: true })), /is a cache.*--kv muon.once=URL/);
  for (
    const options of [{ ttl: 0 }, { ttl: "1" }, { maxBytes: 0.5 }, { by: "a" }, { tll: 1 }, { required: 1 }]
  ) {
    assert.throws(() => once(options), new RegExp(Object.keys(options)[0]));
  }
  const mesh = await world.mesh();
  assert.throws(() => mesh.client("shop", K), /give each call its own/);
  for (const idempotencyKey of ["", " a", "é", 1, "a".repeat(256)]) {
    await assert.rejects(async () => await mesh.call("shop", "Shop.Run", 1, { idempotencyKey }), TypeError);
  }
});

test("a stop waits for a handler whose caller has gone, and no longer", async () => {
  const gate = Promise.withResolvers();
  await using w = await twoNodes(ONCE, () => gate.promise, { nodes: 1 });
  const caller = new AbortController();
  const gone = statusOf(w.shop.run(1, { ...K, signal: caller.signal }));
  await until(() => w.runs.length === 1);
  caller.abort();
  await gone;
  const stopping = w.services[0].stop();
  await w.clock.advance(1_000);
  gate.resolve("done");
  await stopping;
  await w.world.serve((service) => service.handle(shopWith(ONCE), { run: () => "again" }));
  assert.equal(await w.shop.run(1, K), "done");
});

test("a store that hangs after the handler does not hold up the response, and a stop waits for the write", async () => {
  for (const [timeout, ending] of [[5_000, "ok"], [200, "ok"], [200, "not_found"]]) {
    const back = Promise.withResolvers();
    let commits = 0;
    const process = storeWith({}, async (name, work) => {
      if (name === "commit" && ++commits === 2) await back.promise;
      return await work();
    });
    await using w = await twoNodes(ONCE, () => {
      if (ending !== "ok") throw new MuonError(ending, "none");
    }, { process, nodes: 1 });
    const first = statusOf(w.shop.run(1, { ...K, timeout }));
    await w.clock.advance(Math.min(timeout, 1_000));
    assert.equal(await Promise.race([first, "waits"]), ending);
    const stopping = w.services[0].stop();
    await w.clock.advance(1_000);
    const early = await Promise.race([stopping, "waits"]);
    back.resolve();
    await stopping;
    assert.equal(early, "waits");
    await w.world.serve((service) => service.handle(shopWith(ONCE), { run: () => assert.fail() }), process);
    assert.equal(await statusOf(w.shop.run(1, K)), ending);
  }
});
