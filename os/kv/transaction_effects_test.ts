/** What a function that muon repeats may not do, what a transaction says about conflicts, and how another transaction joins it. */
// test: every runtime
// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, jsonLogger } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { outsideOfRepeatedFunction } from "../../runtime/base/model/repeated_function.ts";
import { captureContext } from "../../runtime/base/system/async_context.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import {
  deleteMany,
  event,
  kv,
  lock,
  pauseWorkflow,
  rewrite,
  table,
  transaction,
  workflows,
} from "../mod.ts";

const cents = kv("cents", z.int());
const quiet = kv("quiet", z.int());

function logged() {
  const warnings = [];
  const log = jsonLogger((line) => line.includes('"warn"') && warnings.push(line));
  return { warnings, options: { ...inMemory({ isolated: true }), log } };
}

async function serve(run) {
  const { warnings, options } = logged();
  const service = createService(options).handle(shopWith({}), { run: (input, ctx) => run(ctx, input) });
  await service.start();
  warnings.length = 0;
  return Object.assign(service, {
    warnings,
    once: (options?) => service.call("shop", "Shop.Run", 1, options),
  });
}

const rows = table("rows", z.object({ n: z.int() }));
const runOf = (ctx) => workflows(ctx, "orders").ship("1");

const ESCAPES = {
  set: [(ctx) => ctx.use(cents).set("b", 1), /write to cents.*tx\.use/],
  update: [(ctx) => ctx.use(cents).update("b", (n = 0) => n + 1), /write to cents/],
  delete: [(ctx) => ctx.use(cents).delete("c"), /write to cents/],
  "set of a table": [(ctx) => ctx.use(rows).set("b", { n: 1 }), /write to rows/],
  deleteMany: [(ctx) => deleteMany(ctx.use(cents), { prefix: "c" }), /call deleteMany/],
  rewrite: [(ctx) => rewrite(ctx.use(cents), () => 9), /call rewrite/],
  publish: [(ctx) => ctx.publish("sold", 1), /publish on sold.*publish: event/],
  cancelEvent: [(ctx) => ctx.cancelEvent("sold", "1"), /cancel an event on sold/],
  "cancelEvent of a bucket": [(ctx) => ctx.use(cents).cancelEvent("sold", "1"), /cancel an event on sold/],
  transaction: [
    (ctx) => transaction(ctx, (inner) => inner.use(cents).set("b", 1)),
    /write to cents.*transaction\(tx/,
  ],
};
const CHANGES_OF_RUNS = {
  ...Object.fromEntries(["start", "send", "cancel", "resume", "retry"].map((name) => [
    `${name} of a run`,
    [(ctx) => runOf(ctx)[name](), new RegExp(`call ${name} of the workflow ship`)],
  ])),
  "resume with noEffect": [(ctx) => runOf(ctx).resume({ noEffect: true }), /call resume of/],
  pauseWorkflow: [(ctx) => pauseWorkflow(ctx, { service: "orders", workflow: "ship" }), /call pause of/],
};
const READS = {
  get: (ctx) => ctx.use(cents).get("c"),
  entry: (ctx) => ctx.use(cents).entry("c"),
  list: (ctx) => Array.fromAsync(ctx.use(cents).list()),
  async watch(ctx) {
    for await (const change of ctx.use(cents).watch("c")) return change;
  },
  find: (ctx) => Array.fromAsync(ctx.use(rows).find()),
  count: (ctx) => ctx.use(rows).count(),
  "a further transaction": (ctx) => transaction(ctx, (inner) => inner.use(cents).get("c")),
};
/** Each runs `work` in a function that muon may repeat, after that function has waited once. */
const REPEATED = {
  transaction: (mesh, work) =>
    transaction(mesh, async (tx) => {
      await tx.use(cents).set("a", 1);
      await work();
    }),
  "update in a transaction": (mesh, work) =>
    transaction(mesh, (tx) => tx.use(cents).update("a", async () => (await 0, await work(), 1))),
  update: (mesh, work) => mesh.use(cents).update("a", async () => (await 0, await work(), 1)),
  "update of a table": (mesh, work) => mesh.use(rows).update("a", async () => (await work(), { n: 1 })),
  rewrite: (mesh, work) => rewrite(mesh.use(cents), async () => (await 0, await work(), 2)),
};

// This is the first test, so that no real system has prepared the process.
test("a virtual system refuses the same, and lets a called method write", async () => {
  const system = createVirtualSystem();
  await using service = createService({ ...logged().options, system }).handle(shopWith({}), {
    run: (_, ctx) => ctx.use(quiet).update("calls", (n = 0) => n + 1),
  });
  await service.start();
  for (const within of [REPEATED.update, REPEATED.transaction]) {
    await assert.rejects(within(service, () => service.use(quiet).set("a", 1)), /cannot write to quiet/);
    await within(service, () => service.call("shop", "Shop.Run", 1));
  }
  assert.equal(await service.use(quiet).get("calls"), 2);
});

for (const [caller, within] of Object.entries(REPEATED)) {
  for (const [name, [escape, message]] of Object.entries({ ...ESCAPES, ...CHANGES_OF_RUNS })) {
    test(`${name} throws in the function of ${caller}, and has no effect`, async () => {
      await using mesh = await connect(logged().options);
      await mesh.use(cents).set("c", 1);
      const type = caller === "rewrite" ? "MuonError" : "TypeError";
      await assert.rejects(within(mesh, () => escape(mesh)), { name: type, message });
      const entries = await Array.fromAsync(mesh.use(cents).list(), ({ key, value }) => [key, value]);
      assert.deepEqual([entries, await mesh.use(rows).count()], [[["c", 1]], 0]);
    });
  }

  const isRefused = caller.includes("transaction");
  test(`a read without tx ${isRefused ? "throws" : "works"} in the function of ${caller}`, async () => {
    await using mesh = await connect(logged().options);
    await mesh.use(cents).set("c", 1);
    for (const [name, read] of Object.entries(READS)) {
      const result = within(mesh, () => read(mesh));
      await (isRefused ? assert.rejects(result, /TypeError.*cannot read \w+ without tx/, name) : result);
    }
  });

  test(`calls, locks and the status of a run work in the function of ${caller}`, async () => {
    await using service = await serve((ctx) => ctx.use(quiet).update("calls", (n = 0) => n + 1));
    await service.use(cents).set("c", 1);
    await within(service, async () => {
      await using _lease = await service.use(lock("nightly")).acquire();
      await service.once();
      await assert.rejects(workflows(service, "shop").ship("1").status(), { name: "MuonError" });
      await assert.rejects(workflows(service, "shop").ship("1").result(), { name: "MuonError" });
    });
    assert.ok(await service.use(quiet).get("calls") >= 1);
  });
}

test("the function of an update in a transaction may read with tx, and may not write with it", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  await mesh.use(cents).set("c", 1);
  const update = (change) =>
    transaction(mesh, (tx) => tx.use(cents).update("a", () => change(tx.use(cents))));
  assert.equal(await update((bucket) => bucket.get("c")), 1);
  await assert.rejects(
    update((bucket) => bucket.set("c", 2)),
    /function of update cannot write to cents, because/,
  );
});

test("work that the function of update leaves behind may write, however that function has ended", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  const endings = [() => 1, () => Promise.resolve(1), () => assert.fail(), () => Promise.reject(new Error())];
  for (const end of endings) {
    const ended = Promise.withResolvers();
    let later;
    await mesh.use(cents).update("a", () => {
      later = ended.promise.then(() => mesh.use(cents).update("b", (n = 0) => n + 1));
      return end();
    }).then(ended.resolve, ended.resolve);
    await later;
  }
  assert.equal(await mesh.use(cents).get("b"), endings.length);
});

test("parallel and later work of the handler, tx and a called method are not refused", async () => {
  await using service = await serve(async (ctx, input) => {
    const effects = () =>
      Promise.all([READS.get(ctx), ...Object.values(ESCAPES).map(([escape]) => escape(ctx))]);
    if (input === 2) return void await effects();
    const [begun, parallel, ended] = [1, 2, 3].map(() => Promise.withResolvers());
    let later;
    const running = transaction(ctx, async (tx) => {
      await tx.use(cents).set("a", await tx.use(cents).get("x") ?? 1, { publish: event("sold", 1) });
      await ctx.call("shop", "Shop.Run", 2);
      later = ended.promise.then(effects);
      begun.resolve();
      await parallel.promise;
    });
    await begun.promise.then(effects).then(parallel.resolve);
    await running.then(ended.resolve);
    await later;
  });
  await service.once();
  assert.deepEqual(service.warnings.filter((line) => /transaction/.test(line)), []);
});

test("a handler is no part of its caller's transaction on a platform that captures no context", async () => {
  await using mesh = await connect(inMemory({ isolated: true }));
  const runAsHandler = captureContext({ endsContexts: true });
  await transaction(mesh, () => runAsHandler(() => mesh.use(cents).set("a", 1)));
  assert.equal(await mesh.use(cents).get("a"), 1);
});

test("transaction(tx, …) is a part of the outer transaction, and fails with it", async () => {
  const { warnings, options } = logged();
  await using mesh = await connect(options);
  const add = (caller, after = () => {}) =>
    transaction(caller, async (tx) => {
      const sum = await tx.use(cents).update("a", (n = 0) => n + 1);
      after();
      return sum;
    });
  assert.deepEqual(await transaction(mesh, async (tx) => [await add(tx), await add(tx)]), [1, 2]);
  await assert.rejects(transaction(mesh, (tx) => add(tx).then(() => assert.fail("outer"))), /outer/);
  await assert.rejects(
    transaction(mesh, (tx) => add(tx, () => assert.fail("inner")).catch(() => {})),
    /inner/,
  );
  await assert.rejects(transaction(mesh, (tx) => void add(tx)), /Nothing was written/);
  await assert.rejects(add(await transaction(mesh, (tx) => tx)), /no effect/);
  assert.deepEqual([await mesh.use(cents).get("a"), warnings], [2, []]);
});

function losing(caller, outside, losses, afterLosses = () => {}) {
  return transaction(caller, async (tx) => {
    await tx.use(quiet).get("a");
    await tx.use(cents).get("secret");
    await (losses-- > 0
      ? outsideOfRepeatedFunction(() => outside.use(cents).set("secret", losses))
      : afterLosses());
    await tx.use(quiet).set("a", 1);
  });
}

test("a transaction that keeps losing names the changed bucket, once a minute", async () => {
  const [{ warnings, options }, clock] = [logged(), new VirtualClock()];
  await using mesh = await connect({ ...options, system: createVirtualSystem({ clock }) });
  const lines = () => warnings.filter((line) => line.includes("keeps losing"));
  for (const [ms, losses, count] of [[0, 4, 0], [0, 5, 1], [59_000, 9, 1], [1_000, 9, 2]]) {
    await clock.advance(ms);
    await losing(mesh, mesh, losses);
    assert.equal(lines().length, count);
  }
  assert.match(lines()[0], /"bucket":"cents","conflicts":5/);
  assert.doesNotMatch(lines().join(), /secret/);
});

test("a slow transaction names the bucket when its call ends, but not for an error of its own", async () => {
  for (const endsCall of [true, false]) {
    const [ended, cancel] = [Promise.withResolvers(), new AbortController()];
    await using service = await serve((ctx) =>
      losing(ctx, service, 1, async () => {
        if (endsCall) await new Promise((resolve) => (ctx.signal.onabort = resolve, cancel.abort()));
        throw new Error("own");
      }).catch(ended.resolve)
    );
    await service.once({ signal: cancel.signal }).catch(() => {});
    await ended.promise;
    assert.equal(/keeps losing.*cents/.test(service.warnings.join()), endsCall);
  }
});

test("the leftovers of a failed transaction do not end the process, and those of a committed one do", async () => {
  await using program = spawnOn(currentRuntime(), "tests/fixtures/failed_transactions.ts");
  assert.equal(await program.exited, 1);
  assert.equal(program.stdout, "Error\nTypeError\nTypeError\nMuonError\nMuonError\nRangeError\nalive\n");
  assert.equal(program.stderr.match(/operation\. This operation has no effect/g).length, 1, program.stderr);
  assert.doesNotMatch(program.stderr, /does not fit/);
});

test("the failure of a transaction that nobody awaits is not swallowed", async () => {
  for (const how of ["unawaited", "caught"]) {
    await using program = spawnOn(currentRuntime(), "tests/fixtures/failed_transactions.ts", { args: [how] });
    assert.equal(await program.exited, 1);
    assert.match(program.stdout, /alive/);
    assert.match(program.stderr, /does not fit/);
  }
});
