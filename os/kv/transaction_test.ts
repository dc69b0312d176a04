import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, MuonError, SILENT, topic } from "../../mod.ts";
import { sleep } from "../../plugin.ts";
import { createVirtualSystem, fakeContext, inMemory, simulate, VirtualClock } from "../../testing.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { duplicateField, event, kv, kvDefinition, kvService, lock, table, transaction } from "../mod.ts";
import { stores } from "./stores.ts";
import { outsideOfRepeatedFunction } from "../../runtime/base/model/repeated_function.ts";
import { DELETE_ENTRY } from "./bucket_types.ts";

const cents = kv("cents", z.int());
const users = table("users", z.object({ email: z.string().toLowerCase() }), { unique: ["email"] });
const paid = topic("paid", z.object({ n: z.int() }));

async function world(settings = {}) {
  const clock = new VirtualClock();
  const mesh = await connect({
    ...inMemory({ isolated: true }),
    log: SILENT,
    system: createVirtualSystem({ clock }),
    settings: { kv: "memory:", ...settings },
  });
  return {
    clock,
    mesh,
    outside: mesh.use(cents),
    driver: await mesh.use(stores).of("cents").open(),
    run: (work) => transaction(mesh, (tx) => work(tx.use(cents), tx)),
    stored: async () =>
      Object.fromEntries(await Array.fromAsync(mesh.use(cents).list(), ({ key, value }) => [key, value])),
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

test("a transaction reads its own writes, which others see only after the commit", async () => {
  await using w = await world();
  const { revision } = await w.outside.set("old", 1);
  const result = await w.run(async (own, tx) => {
    await own.set("a", 1);
    await Promise.all([1, 2, 3].map((n) => own.update("a", async (old) => old + await n)));
    await own.delete("old", { revision });
    await tx.use(users).set("1", { email: "Ann" });
    assert.deepEqual(await outsideOfRepeatedFunction(() => w.stored()), { old: 1 });
    return [await own.get("a"), await own.get("old"), await tx.use(users).get("1")];
  });
  assert.deepEqual(result, [7, undefined, { email: "ann" }]);
  assert.deepEqual([await w.stored(), await w.mesh.use(users).count()], [{ a: 7 }, 1]);
  assert.equal(await w.run(() => 5), 5);
  await assert.rejects(w.run(() => assert.fail("own")), /own/);
});

test("only a change of what was read repeats the function, also of a missing key", async () => {
  for (const [changed, expected] of [["read", 3], ["missing", 3], ["written", 1], ["other", 1]]) {
    await using w = await world();
    await w.outside.set("read", 0);
    let runs = 0;
    await w.run(async (own) => {
      const before = [await own.get("read"), await own.get("missing")];
      await own.set("written", 7);
      if (++runs < 3) await outsideOfRepeatedFunction(() => w.outside.set(changed, runs));
      await own.set("same", Number(`${before}` === `${[await own.get("read"), await own.get("missing")]}`));
    });
    assert.deepEqual([runs, await w.outside.get("written"), await w.outside.get("same")], [expected, 7, 1]);
  }
});

const AFTER_MIXED_READS = {
  "a result": () => "mixed",
  "an error": () => assert.fail("mixed"),
  "an invalid value": (own) => own.set("c", 0.5),
  "an invalid event": (own) => own.set("c", 1, { publish: event(paid, { n: 1 }, { delay: -1 }) }),
};
for (const [what, goOn] of Object.entries(AFTER_MIXED_READS)) {
  test(`${what} from reads of different moments does not reach the caller`, async () => {
    await using w = await world();
    let runs = 0;
    const result = await w.run(async (own) => {
      const a = await own.get("a");
      if (++runs < 3) {
        for (const key of "ab") await outsideOfRepeatedFunction(() => w.outside.set(key, runs));
      }
      return a === await own.get("b") ? a : await goOn(own);
    });
    assert.equal(result, 2);
  });
}

const FAILURES = {
  "throws": [() => assert.fail("own"), /own/],
  "catches the error of an operation": [(own) => own.set("b", 0.5).catch(() => {}), {
    status: "internal",
  }],
  "does not await an operation": [(own) => void own.update("b", () => 1), /Nothing was written: await/],
  "expects another revision": [(own) => own.set("old", 2, { revision: 0 }), /already exists/],
  "has an event that does not fit": [
    (own) => own.delete("old", { publish: event(paid, {}) }),
    /event for paid/,
  ],
  "has too large a value": [(own) => own.set("b", 123_456), /takes at most 5/],
  "uses two stores": [(_, tx) => tx.use(users).get("1"), /cents is in memory: and users in another.*MUON_KV/],
  "reads too much": [async (own) => {
    for (let n = 0;; n++) await own.get(`${n}`);
  }, /at most 3 keys/],
  "has too many events": [(own) => own.set("a", 2, { publish: event(paid, { n: 1 }) }), /at most 3 keys/],
};
for (const [what, [fail, error]] of Object.entries(FAILURES)) {
  test(`nothing is written if the function ${what}`, async () => {
    await using w = await world({ db: "memory" });
    w.driver.can = { ...w.driver.can, steps: 3, maxValue: 5 };
    await w.outside.set("old", 1);
    await assert.rejects(
      w.run(async (own, tx) => {
        await Promise.all([own.get("x"), own.get("y"), own.set("a", 1)]);
        await fail(own, tx);
      }),
      error,
    );
    assert.deepEqual(await w.stored(), { old: 1 });
  });
}

test("late operations, fakes and wrong arguments get an error that names the cure", async () => {
  await using w = await world();
  let kept;
  for (const end of [() => {}, assert.fail]) {
    await w.run((own) => (kept = own, end())).catch(() => {});
    await assert.rejects(kept.set("a", 1), /no effect: await/);
  }
  const set = (bucket) =>
    transaction(fakeContext({ resources: [[cents, bucket]] }), (tx) => tx.use(cents).set("a", 1));
  await assert.rejects(set(new Map()), /inMemory/);
  await set(w.outside);
  assert.deepEqual(await w.stored(), { a: 1 });
  for (const wrong of [[undefined, () => {}], [w.mesh]]) {
    await assert.rejects(transaction(...wrong), /transaction\(ctx/);
  }
});

test("a commit whose outcome is unknown is not repeated", async () => {
  await using w = await world();
  const commit = w.driver.commit.bind(w.driver);
  w.driver.commit = async (steps) => {
    w.driver.commit = commit;
    await commit(steps);
    throw new MuonError("unavailable", "lost");
  };
  await assert.rejects(
    w.run((own) => Promise.all([..."ab"].map((key) => own.update(key, (n = 0) => n + 1)))),
    /lost/,
  );
  assert.deepEqual(await w.stored(), { a: 1, b: 1 });
});

test("several writes of a key leave the value and the expiry that they would leave one by one", async () => {
  const writes = [
    (bucket, key) => bucket.delete(key),
    ...[{ keepTtl: false }, { ttl: 10 }, { keepTtl: true }, { keepTtl: true, ttl: 20 }].map(
      (options) => (bucket, key) => bucket.update(key, (n = 0) => n + 1, options),
    ),
  ];
  await using w = await world();
  const cases = [true, false].flatMap((exists) =>
    writes.flatMap((a) => writes.map((b) => ({ exists, pair: [a, b] })))
  );
  for (const [n, { exists, pair }] of cases.entries()) {
    if (exists) { for (const key of [`in${n}`, `out${n}`]) await w.outside.set(key, 1, { ttl: 30 }); }
    for (const write of pair) await write(w.outside, `out${n}`);
    await w.run(async (own) => {
      for (const write of pair) await write(own, `in${n}`);
    });
  }
  for (const ms of [5, 10, 10, 10]) {
    await w.clock.advance(ms);
    for (const n of cases.keys()) {
      assert.equal(await w.outside.get(`in${n}`), await w.outside.get(`out${n}`), `${n}`);
    }
  }
});

test("an update without ttl and keepTtl fails if the entry expires after the transaction's own writes", async () => {
  await using w = await world();
  const setWith = (options) => (own, key) => own.set(key, 2, options);
  const cases = [
    [{ ttl: 10 }, (own, key) => own.get(key), true],
    [{ ttl: 10 }, setWith({ keepTtl: true }), true],
    [{ ttl: 10 }, setWith({}), false],
    [{}, setWith({ ttl: 10 }), true],
    [{}, setWith({ ttl: 10, keepTtl: true }), false],
    [undefined, setWith({ ttl: 10, keepTtl: true }), true],
  ];
  for (const [n, [stored, before, isRefused]] of cases.entries()) {
    if (stored !== undefined) await w.outside.set(`${n}`, 1, stored);
    const result = w.run(async (own) => (await before(own, `${n}`), await own.update(`${n}`, () => 3)));
    if (isRefused) await assert.rejects(result, /expires, so update needs an option/);
    else assert.equal(await result, 3);
  }
});

test("a lease counts once, and a lost lease ends the transaction", async () => {
  await using w = await world();
  w.driver.can = { ...w.driver.can, steps: 3 };
  const lease = await w.mesh.use(lock("books")).acquire();
  const write = (n) => w.run((own) => Promise.all([..."ab"].map((key) => own.set(key, n, { lease }))));
  await write(1);
  await lease[Symbol.asyncDispose]();
  await assert.rejects(write(2), { status: "aborted", detail: /books is no longer held/ });
  assert.deepEqual(await w.stored(), { a: 1, b: 1 });
});

test("a delete frees a unique value for an earlier write, and a duplicate names its table and field", async () => {
  await using w = await world();
  const tagged = table("tagged", z.object({ email: z.string().transform((text) => `<${text.trim()}>`) }), {
    unique: ["email"],
  });
  for (const rows of [users, tagged]) await w.mesh.use(rows).set("1", { email: "ann" });
  const move = (email) =>
    transaction(w.mesh, async (tx) => {
      await tx.use(users).set("2", { email: "Ann" });
      await tx.use(users).delete("1");
      await tx.use(tagged).set("2", { email });
    });
  await assert.rejects(
    move(" ann"),
    (error) => duplicateField(error) === "email" && /tagged/.test(error.detail),
  );
  assert.equal(await w.mesh.use(users).get("2"), undefined);
  await move("bob");
  assert.deepEqual(await w.mesh.use(users).get("2"), { email: "ann" });
});

test("only the events of the committed attempt are published, in their order and as they were passed", () =>
  simulate(async (sim) => {
    const heard = [];
    const service = await sim.spawn("shop", async (system) => {
      const service = createService({
        ...inMemory({ isolated: true }),
        name: "shop",
        system,
        settings: { kv: "sqlite:" },
      });
      service.subscribe(paid, ({ n }) => void heard.push(n), { everyNode: true });
      await service.start();
      return service;
    }).result;
    let runs = 0;
    await transaction(service, async (tx) => {
      await tx.use(cents).get("a");
      if (++runs === 1) await outsideOfRepeatedFunction(() => service.use(cents).set("a", 1));
      for (const one = { n: 0 }; one.n < 12; one.n++) {
        await tx.use(cents).update("a", () => one.n % 2 ? DELETE_ENTRY : 1, {
          publish: event(paid, one, { key: "a" }),
        });
      }
      for (const [n, id] of [[20, "moved"], [21, "moved"], [22, "canceled"]]) {
        await tx.use(cents).delete("b", { publish: event(paid, { n }, { id, delay: 1_000 }) });
      }
    });
    assert.ok(await service.use(cents).cancelEvent(paid, "canceled"));
    await sleep(sim.clock, 5_000);
    assert.deepEqual(heard, [...Array(12).keys(), 21]);
    const [{ written }] = (await service.call("shop", "Debug.Stats")).traffic.published;
    assert.equal(written, 14);
  }, { seeds: 3 }));

test("transactions of one process take turns on a hot key, so that none starves", async () => {
  await using w = await world();
  let most = 0;
  const work = Array.from({ length: 20 }, async (_, worker) => {
    for (let n = 0; n < 10; n++) {
      let runs = 0;
      await w.run(async (own) => {
        most = Math.max(most, ++runs);
        for (const key of [`a${worker}`, "hot"]) await own.update(key, (old = 0) => old + 1);
        await sleep(w.clock, 1 + worker);
      });
    }
  });
  await Promise.all([...work, w.clock.advance(60_000)]);
  assert.equal(await w.outside.get("hot"), 200);
  assert.ok(most <= 3, `${most} runs`);
});

test("a slow transaction gets its turn on several keys that this process keeps updating", async () => {
  await using w = await world();
  for (let ms = 0; ms < 500; ms += 5) {
    for (const key of ms < 25 ? "b" : "ab") w.clock.after(ms, () => w.outside.update(key, (n = 0) => n + 1));
  }
  let runs = 0;
  const slow = w.run(async (own) => {
    runs++;
    for (const key of "ab") await own.update(key, (n = 0) => n + 1_000);
    await sleep(w.clock, 21);
  });
  await Promise.all([slow, w.clock.advance(2_000)]);
  assert.deepEqual([runs, await w.stored()], [3, { a: 1_095, b: 1_100 }]);
});

test("a transaction that always has a conflict ends with its call", async () => {
  for (const isWithin of [false, true]) {
    const ended = Promise.withResolvers();
    await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(
      shopWith({}),
      {
        run: (_, ctx) =>
          transaction(
            ctx,
            (tx) =>
              tx.use(cents).update(
                "a",
                async () => (await outsideOfRepeatedFunction(() =>
                  (isWithin ? tx : service).use(cents).set("a", 1)
                ),
                  2),
              ),
          ).catch(ended.resolve),
      },
    );
    await service.start();
    await service.call("shop", "Shop.Run", 1, { timeout: 300 }).catch(() => {});
    assert.match((await ended.promise).status, /deadline_exceeded|canceled|unavailable/);
    assert.notEqual(await service.use(cents).get("a"), 2);
  }
});

test("the store muon: takes a transaction in one bucket, and refuses several", async () => {
  const shared = { ...inMemory({ isolated: true }), log: SILENT };
  await using os = createService(shared).handle({ ...kvDefinition, interceptors: [] }, kvService);
  await os.start();
  await using mesh = await connect({ ...shared, settings: { kv: "muon:" } });
  const write = (second, n) =>
    transaction(mesh, (tx) => Promise.all([tx.use(cents).set("a", n), tx.use(second).set("b", n)]));
  await write(cents, 1);
  await assert.rejects(write(kv("other", z.int()), 2), {
    status: "unimplemented",
    detail: /cents and other/,
  });
  await assert.rejects(write(table("rows", z.any()), 2), {
    status: "unimplemented",
    detail: /cents and rows/,
  });
  assert.deepEqual([await os.use(cents).get("a"), await os.use(cents).get("b")], [1, 1]);
});
