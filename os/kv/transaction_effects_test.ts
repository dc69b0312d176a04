/** What a transaction does about effects without `tx`, what it says about conflicts, and how another transaction joins it. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, jsonLogger } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { outsideOfTransaction } from "../../runtime/base/model/open_transaction.ts";
import { captureContext } from "../../runtime/base/system/async_context.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { event, kv, rewrite, transaction } from "../mod.ts";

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

const ESCAPES = {
  set: [(ctx) => ctx.use(cents).set("b", 1), /write to cents without tx.*tx\.use/],
  update: [(ctx) => ctx.use(cents).update("b", (n = 0) => n + 1), /write to cents/],
  delete: [(ctx) => ctx.use(cents).delete("c"), /write to cents/],
  rewrite: [(ctx) => rewrite(ctx.use(cents), () => 9), /call rewrite/],
  publish: [(ctx) => ctx.publish("sold", 1), /publish on sold.*publish: event/],
  cancelEvent: [(ctx) => ctx.cancelEvent("sold", "1"), /cancel an event on sold/],
  "cancelEvent of a bucket": [(ctx) => ctx.use(cents).cancelEvent("sold", "1"), /cancel an event on sold/],
  transaction: [
    (ctx) => transaction(ctx, (inner) => inner.use(cents).set("b", 1)),
    /further transaction.*transaction\(tx/,
  ],
};
for (const [name, [escape, message]] of Object.entries(ESCAPES)) {
  test(`${name} without tx throws, and has no effect`, async () => {
    await using mesh = await connect(inMemory({ isolated: true }));
    await mesh.use(cents).set("c", 1);
    const result = transaction(mesh, async (tx) => {
      await tx.use(cents).set("a", 1);
      await escape(mesh);
    });
    await assert.rejects(result, { name: "TypeError", message });
    assert.deepEqual(await Array.fromAsync(mesh.use(cents).list(), ({ key, value }) => [key, value]), [[
      "c",
      1,
    ]]);
  });
}

test("parallel and later work of the handler, reads, tx and a called method are not refused", async () => {
  await using service = await serve(async (ctx, input) => {
    const effects = () => Promise.all(Object.values(ESCAPES).map(([escape]) => escape(ctx)));
    if (input === 2) return void await effects();
    const [begun, parallel, ended] = [1, 2, 3].map(() => Promise.withResolvers());
    let later;
    const running = transaction(ctx, async (tx) => {
      await tx.use(cents).set("a", await ctx.use(cents).get("x") ?? 1, { publish: event("sold", 1) });
      await transaction(ctx, (inner) => inner.use(cents).get("x"));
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
      ? outsideOfTransaction(() => outside.use(cents).set("secret", losses))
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
