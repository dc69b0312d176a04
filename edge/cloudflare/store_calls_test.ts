/** When a Worker calls its Durable Objects, and what it does if they fail. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { z } from "zod";
import { Method, Service } from "../mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { OPERATOR_TOKEN, PlayedCloudflare } from "../../tests/support/fakes/played_cloudflare.ts";
import { track } from "../../tests/support/stepped_time.ts";
import {
  allow,
  auth,
  config,
  configStore,
  duplicateField,
  Every,
  kv,
  lock,
  sessions,
  table,
} from "../../os/mod.ts";

const MINUTE = 60_000;
const DAY = 86_400_000;
const AT_LIMIT = new Error("Too many subrequests.");
const LOST = Object.assign(new Error("Network connection lost."), { retryable: true });
const OVERLOADED = Object.assign(new Error("Durable Object is overloaded."), {
  retryable: true,
  overloaded: true,
});
const notes = kv("notes", z.number());
const prices = config("prices", z.object({ rate: z.number().default(0) }));
const counting = lock("counting");

function worker() {
  const works = [];

  @Service("shop", { uses: [notes, prices, counting] })
  class Shop {
    @Method({ input: z.number(), output: z.any(), timeout: DAY })
    async run(index, ctx) {
      return await works[index](ctx) ?? null;
    }

    @Method({ output: z.string(), interceptors: [allow()] })
    secret() {
      return "ok";
    }

    @Method({ output: z.string(), http: "GET /feed", interceptors: [allow("*")] })
    async *feed(_, ctx) {
      yield "open";
      await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
    }
  }

  const played = new PlayedCloudflare(Shop);
  /** Runs a function as the handler of a request. */
  const run = (work) => played.call("Run", works.push(work) - 1);
  return Object.assign(played, {
    Shop,
    run,
    login: () =>
      run(async (ctx) => {
        await ctx.use(auth).setRule({
          id: "all",
          service: "shop",
          endpoint: "*",
          scope: "*",
          priority: 0,
          access: "granted",
        });
        return await ctx.use(auth).issue({ id: "ada" }, { ttl: 7 * DAY });
      }),
    rate: () => run(async (ctx) => (await ctx.use(prices).get()).rate),
    setRate: (rate) => run((ctx) => ctx.use(configStore).update("prices", { rate }, { author: "ada" })),
  });
}

describe("a long request", () => {
  for (
    const [what, failure] of [["at the limit of subrequests", AT_LIMIT], [
      "of an overloaded object",
      OVERLOADED,
    ]]
  ) {
    for (
      const [wait, work] of [
        ["a watch of a bucket", (ctx) => Array.fromAsync(ctx.use(notes).watch("a"))],
        ["a watch of settings", (ctx) => Array.fromAsync(ctx.use(prices).watch())],
        [
          "a wait for a lock",
          async (ctx) => [await ctx.use(counting).acquire(), await ctx.use(counting).acquire()],
        ],
      ]
    ) {
      test(`ends ${wait} with the error ${what}`, async () => {
        using shop = worker();
        await shop.rate();
        const request = track(shop.run(work));
        await shop.clock.advance(1_000);
        assert.equal(request.state, "pending");
        shop.failure = failure;
        await shop.clock.advance(21_000);
        assert.equal(request.value, "unavailable");
      });
    }
  }

  for (
    const [what, watch, change] of [
      [
        "a bucket",
        (ctx) => ctx.use(notes).watch("a"),
        (shop) => shop.run((ctx) => ctx.use(notes).set("a", 7)),
      ],
      ["settings", (ctx) => ctx.use(prices).watch(), (shop) => shop.setRate(7)],
    ]
  ) {
    test(`goes on to watch ${what} after a lost connection, with a pause and a log line for each try`, async () => {
      using shop = worker();
      await shop.rate();
      const request = track(shop.run(async (ctx) => {
        for await (const item of watch(ctx)) if (/:7\b/.test(JSON.stringify(item))) return "seen";
      }));
      await shop.clock.advance(1_000);
      shop.failure = LOST;
      shop.calls.length = 0;
      await shop.clock.advance(5 * MINUTE);
      assert.ok(shop.calls.length > 5 && shop.calls.length < 20, `${shop.calls.length} calls`);
      assert.equal(shop.logged(/a call to a Durable Object has failed/), shop.calls.length);
      shop.failure = undefined;
      await change(shop);
      await shop.clock.advance(30_000);
      assert.equal(request.value, "seen");
    });
  }

  for (
    const [what, happen, time, code] of [
      [
        "its token is revoked",
        (shop, token) => shop.run((ctx) => ctx.use(auth).revoke(token)),
        10_000,
        /unauthenticated/,
      ],
      ["it can no longer learn of revocations", (shop) => shop.failure = AT_LIMIT, 65_000, /unavailable/],
    ]
  ) {
    test(`ends a guarded stream when ${what}`, async () => {
      using shop = worker();
      const token = await shop.login();
      const response = await shop.fetch("/feed", { token });
      assert.equal(response.status, 200);
      const body = response.text();
      await happen(shop, token);
      await shop.clock.advance(time);
      assert.match(await body, code);
    });
  }
});

describe("an isolate's copy of keys, revocations, rules and settings", () => {
  test("is read once in 2 seconds, however many requests come", async () => {
    using shop = worker();
    const tokens = [await shop.login(), await shop.login(), await shop.login()];
    await shop.clock.advance(MINUTE);
    shop.calls.length = 0;
    for (let second = 0; second < 4; second++) {
      const results = await Promise.all(tokens.map((token) => shop.call("Secret", null, token)));
      assert.deepEqual(results, ["ok", "ok", "ok"]);
      await shop.clock.advance(1_000);
    }
    assert.deepEqual(shop.calls, ["report", "report"]);
  });

  for (
    const [when, happen] of [
      ["after 2 seconds", (shop) => shop.clock.advance(2_000)],
      ["in a new isolate", (shop) => shop.newIsolate(shop.Shop)],
      ["after the object has slept and forgotten its changes", async (shop) => {
        await shop.clock.advance(2 * DAY);
        shop.evict();
        await shop.run((ctx) => ctx.use(notes).set("a", 1));
        await shop.clock.advance(1_000);
        assert.equal(shop.database.prepare("SELECT key FROM change").all().length, 1);
      }],
    ]
  ) {
    test(`has a new revocation and lacks a deleted rule ${when}`, async () => {
      using shop = worker();
      const [kept, revoked] = [await shop.login(), await shop.login()];
      assert.equal(await shop.call("Secret", null, revoked), "ok");
      await shop.run((ctx) => ctx.use(auth).revoke(revoked));
      await shop.run((ctx) => ctx.use(auth).deleteRule("all"));
      await happen(shop);
      assert.equal(await shop.call("Secret", null, revoked), "unauthenticated");
      assert.equal(await shop.call("Secret", null, kept), "permission_denied");
    });
  }

  test("does not keep a token valid beyond its time", async () => {
    using shop = worker();
    const token = await shop.login();
    assert.equal(await shop.call("Secret", null, token), "ok");
    await shop.clock.advance(7 * DAY + MINUTE);
    assert.equal(await shop.call("Secret", null, token), "unauthenticated");
  });

  test("loses a key that has expired", async () => {
    using shop = worker();
    const token = await shop.login();
    assert.equal(await shop.call("Secret", null, token), "ok");
    shop.database.exec("UPDATE kv SET expires=1 WHERE key GLOB 'muon.auth/keys/*'");
    await shop.clock.advance(2_000);
    assert.equal(await shop.call("Secret", null, token), "unauthenticated");
  });

  test("follows an object that was restored to an earlier time", async () => {
    using shop = worker();
    await shop.setRate(7);
    await shop.clock.advance(MINUTE);
    assert.equal(await shop.rate(), 7);
    shop.database.exec("DELETE FROM kv; DELETE FROM change");
    shop.evict();
    await shop.run((ctx) => ctx.use(notes).set("a", 1));
    await shop.clock.advance(2_000);
    assert.equal(await shop.rate(), 0);
  });

  test("admits nobody once it is stale and the object fails, or has a newer format", async () => {
    using shop = worker();
    const token = await shop.login();
    assert.equal(await shop.call("Secret", null, token), "ok");
    await shop.clock.advance(MINUTE);
    shop.failure = LOST;
    assert.equal(await shop.call("Secret", null, token), "unavailable");
    shop.failure = undefined;
    shop.database.prepare("INSERT INTO kv VALUES('muon.auth/revoked/!format', 1, NULL, ?)").run(utf8("2"));
    shop.evict();
    assert.equal(await shop.call("Secret", null, token), "unavailable");
  });

  test("is not replaced by the late response to an earlier read", async () => {
    using shop = worker();
    await shop.setRate(1);
    await shop.clock.advance(MINUTE);
    shop.slowness = new Promise((resolve) => shop.clock.after(3_000, resolve));
    const late = shop.rate();
    await shop.clock.advance(2_500);
    shop.slowness = undefined;
    await shop.setRate(2);
    assert.equal(await shop.rate(), 2);
    await shop.clock.advance(500);
    assert.deepEqual([await late, await shop.rate()], [2, 2]);
  });

  test("is read by a request itself if another request fails at its own limit", async () => {
    using shop = worker();
    await shop.rate();
    await shop.clock.advance(MINUTE);
    Object.assign(shop, {
      failure: AT_LIMIT,
      slowness: new Promise((resolve) => shop.clock.after(500, resolve)),
    });
    const first = shop.rate();
    await shop.clock.advance(100);
    shop.failure = undefined;
    const second = shop.rate();
    await shop.clock.advance(400);
    assert.deepEqual([await first, await second], ["unavailable", 0]);
  });
});

test("an object that stays awake removes old changes and expired entries", async () => {
  using shop = worker();
  await shop.run((ctx) => ctx.use(notes).set("brief", 1, { ttl: MINUTE }));
  await shop.run((ctx) => ctx.use(notes).set("old", 1));
  await shop.clock.advance(11 * MINUTE);
  await shop.run(async (ctx) => {
    for (let count = 0; count < 998; count++) await ctx.use(notes).set("new", count);
  });
  await shop.clock.advance(1_000);
  const keysOf = (table) =>
    shop.database.prepare(`SELECT DISTINCT key FROM ${table} ORDER BY key`).all().map(({ key }) => key);
  assert.deepEqual([keysOf("kv"), keysOf("change")], [["notes/new", "notes/old"], [
    "notes/brief",
    "notes/new",
  ]]);
});

describe("the start of an isolate", () => {
  test("does not call the store, but /readyz does", async () => {
    using shop = worker();
    shop.failure = LOST;
    assert.deepEqual([await shop.run(() => "ok"), shop.calls], ["ok", []]);
    assert.equal((await shop.fetch("/readyz")).status, 503);
  });

  const jobEvery = (interval, ticks = []) => {
    @Service("shop")
    class Shop {
      @Method()
      hello() {}

      @Every(interval)
      tick() {
        ticks.push(interval);
      }
    }
    return Shop;
  };

  test("sets the alarms of jobs after its response, and pauses after a failure", async () => {
    using shop = new PlayedCloudflare(jobEvery(DAY));
    Object.assign(shop, { failure: LOST, slowness: new Promise((resolve) => shop.clock.after(1, resolve)) });
    for (let second = 0; second < 9; second++) {
      await shop.call("Hello");
      await shop.clock.advance(1_000);
    }
    assert.deepEqual([shop.calls, shop.logged(/alarms of jobs/)], [["wake", "wake"], 2]);
  });

  test("rings the alarm of a job only if its schedule has changed", async () => {
    const ticks = [];
    using shop = new PlayedCloudflare(jobEvery(DAY));
    await shop.fetch("/healthz");
    await shop.clock.advance(1_000);
    // The first alarm loads the code for jobs.
    while (!shop.calls.includes("commit")) await setImmediate();
    await shop.clock.advance(1_000);
    shop.calls.length = 0;
    shop.deploy(jobEvery(DAY));
    await shop.fetch("/healthz");
    await shop.clock.advance(1_000);
    assert.deepEqual(shop.calls, ["wake"]);
    shop.deploy(jobEvery(MINUTE, ticks));
    await shop.fetch("/healthz");
    await shop.clock.advance(MINUTE + 5_000);
    assert.deepEqual(ticks, [MINUTE]);
  });
});

test("a request needs no ctx, and is checked against the operator's token of its own env", async () => {
  using shop = worker();
  const rotated = { ...shop.environment, MUON_OPERATOR_TOKEN: "the new token of the operator" };
  const statusOf = async (token, environment, path = "/.muon/dead-letters") => {
    const request = new Request(`https://shop.example${path}`, {
      headers: { authorization: `Bearer ${token}` },
    });
    return (await shop.app.fetch(request, environment)).status;
  };
  assert.equal(await statusOf("", shop.environment, "/healthz"), 200);
  assert.equal(await statusOf(OPERATOR_TOKEN, shop.environment), 200);
  assert.equal(await statusOf(OPERATOR_TOKEN, rotated), 403);
  assert.equal(await statusOf(rotated.MUON_OPERATOR_TOKEN, rotated), 200);
});

test("a later request extends and ends a session", async () => {
  await using shop = worker();
  let token;
  await shop.run(async (ctx) => token = await ctx.use(sessions).start({ id: "ada" }));
  await shop.run(async (ctx) => token = await ctx.use(sessions).extend(token));
  const verify = (ctx) => ctx.use(auth).verify(token).then(({ id }) => id, ({ status }) => status);
  assert.equal(await shop.run(verify), "ada");
  await shop.run((ctx) => ctx.use(sessions).endAll("ada"));
  assert.equal(await shop.run(verify), "unauthenticated");
});

test("a field of a table with stored rows becomes unique, once its duplicates are gone", async () => {
  const User = z.object({ name: z.string() });
  const [before, after] = [table("users", User), table("users", User, { unique: ["name"] })];
  using shop = worker();
  const write = (rows, key, name) =>
    shop.run((ctx) =>
      ctx.use(rows).set(key, { name }).then(() => "written", (error) => duplicateField(error) ?? error.detail)
    );
  await write(before, "a", "ada");
  await write(before, "b", "ada");
  assert.match(
    await write(after, "c", "cy"),
    /has duplicates in its unique field name. The service's log has/,
  );
  await write(before, "b", "bob");
  assert.deepEqual([await write(after, "c", "cy"), await write(after, "d", "bob")], ["written", "name"]);
  assert.equal(await write(before, "d", "ada"), "name");
});
