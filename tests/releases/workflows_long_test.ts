/** Nodes of earlier releases beside a current node whose runs have a later format. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { changeAsOperator } from "../../os/workflow/inspect/operator_call.ts";
import { storedId } from "../../os/workflow/store/run_id.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { optionsOf, releaseIn } from "./stored/release.ts";
import { keepAlive } from "../support/keep_alive.ts";
import { release } from "../support/releases.ts";
import { statusOf } from "../support/worlds/auth_world.ts";

const old = release("eefecb9");
/** Longer than the time between two looks for due runs. */
const LOOKS = 2_500;
const as = (account) => ({ metadata: { "muon-account": account } });

/** Starts a node with the workflows `order` and `pack`. All have version 1. */
async function node(folder, store, { order, pack = () => {}, options = {}, packOptions = {}, edition }) {
  const muon = await releaseIn(folder);
  const signals = { go: z.number() };
  @muon.Service("shop", edition && { edition })
  class Shop {
    @muon.Workflow({ signals, ...options })
    order(input, flow) {
      return order(input, flow, muon);
    }

    @muon.Workflow({ signals, ...packOptions })
    pack(input, flow) {
      return pack(input, flow);
    }
  }
  const settings = { kv: `sqlite://${join(old.folder, `flows-${store}.db`)}` };
  const service = muon.createService(
    await optionsOf(muon, { broker: "memory", settings }),
  );
  await service.handle(Shop).start();
  const { order: run, pack: child } = muon.workflows(service, "shop");
  return { run, child, service, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() };
}

const reaches = (run, state) =>
  until(async () => (await run.status()).state === state, { what: `the state ${state}` });

describe("a node of eefecb9", { skip: old.skip }, () => {
  test("stores the signals of a run that has restarted, and does not work on it", async () => {
    using _ = keepAlive();
    const sums = async (total, flow) => {
      const { data } = await flow.wait("next", "go");
      return data === 0 ? total : flow.restart(total + data);
    };
    {
      await using current = await node(ROOT, "restart", { order: sums });
      await current.run("1").start(0);
      await current.run("1").send("go", 1, { idempotencyKey: "first" });
      await until(async () => (await current.run("1").status()).restarts === 1, { what: "the restart" });
    }
    const seen = [];
    await using released = await node(old.folder, "restart", { order: () => void seen.push("called") });
    await released.run("1").start(0);
    await released.run("1").send("go", 1, { idempotencyKey: "first" });
    for (const data of [2, 3, 0]) await released.run("1").send("go", data);
    await sleep(LOOKS);
    assert.deepEqual([seen, (await released.run("1").status()).unread.length], [[], 3]);
    await using _current = await node(ROOT, "restart", { order: sums });
    assert.equal(await released.run("1").result(), 6);
  });

  test("leaves a parent and its child alone, but lets the child in at its gate and passes a cancel on", async () => {
    using _ = keepAlive();
    const seen = [];
    const packOptions = { limit: { runs: 1 } };
    const code = (name) => ({
      packOptions,
      order: (id, flow) => (seen.push(name), flow.call("parcel", "pack", 1, { id })),
      pack: async (
        _,
        flow,
      ) => (flow.id !== "plain" && seen.push(name), (await flow.wait("packed", "go")).data),
    });
    await using released = await node(old.folder, "children", code("old"));
    await released.child("plain").start();
    {
      await using current = await node(ROOT, "children", code("new"));
      for (const id of ["a", "b"]) {
        await current.run(id).start(id).then(() => reaches(current.run(id), "waiting"));
      }
    }
    await released.child("a").send("go", 7);
    await released.child("plain").send("go", 0);
    await released.run("b").cancel();
    await sleep(LOOKS);
    await using current = await node(ROOT, "children", code("new"));
    assert.equal(await released.run("a").result(), 7);
    await reaches(current.run("b"), "canceled");
    assert.deepEqual([(await current.child("b").status()).state, seen.includes("old")], ["canceled", false]);
  });

  test("gives another account no way to the run of an account", async () => {
    using _ = keepAlive();
    const order = async (owner, flow) => (await flow.wait("ready", "go"), `data of ${owner}`);
    await using current = await node(ROOT, "accounts", { order, options: { perAccount: true } });
    await using released = await node(old.folder, "accounts", { order });
    await current.run("1").start("ada", as("ada"));
    for (const [id, expected] of [["1", "not_found"], [storedId("1", "ada"), "invalid_argument"]]) {
      const run = released.run(id);
      const calls = [
        run.status(as("bob")),
        run.result(as("bob")),
        run.send("go", 1, as("bob")),
        run.resume(as("bob")),
        run.cancel(as("bob")),
      ];
      assert.deepEqual(new Set(await Promise.all(calls.map(statusOf))), new Set([expected]));
    }
    for (const id of ["1", "2"]) await released.run(id).start("bob", as("bob"));
    await current.run("2").start("ada", as("ada"));
    for (const id of ["1", "2"]) {
      await current.run(id).send("go", 1, as("ada"));
      assert.equal(await current.run(id).result(as("ada")), "data of ada");
    }
  });

  test("has failed a run, which a current node retries with the same key", async () => {
    using _ = keepAlive();
    const keys = [];
    let isFixed = false;
    const order = async (_, flow, { MuonError }) => {
      await flow.step("charge", () => void keys.push("charge"));
      await flow.step("mail", (_, { key }) => {
        keys.push(key);
        if (!isFixed) throw new MuonError("not_found", "a typo");
      });
      return (await flow.wait("delivery", "go")).data;
    };
    await using released = await node(old.folder, "retry", { order });
    await released.run("1").start();
    await reaches(released.run("1"), "failed");
    isFixed = true;
    {
      await using current = await node(ROOT, "retry", { order });
      await current.run("1").retry();
      await reaches(current.run("1"), "waiting");
    }
    // The journal still has format 1, so a rollback can continue the run.
    await released.run("1").send("go", 5);
    assert.deepEqual([await released.run("1").result(), keys], [5, ["charge", keys[1], keys[1]]]);
  });

  test("continues a run that a current node has blocked for a fault", async () => {
    using _ = keepAlive();
    let isFixed = false;
    const order = (_, flow, { MuonError }) =>
      flow.step(
        "mail",
        () => isFixed ? "sent" : Promise.reject(new MuonError("unimplemented", "not deployed")),
      );
    {
      await using current = await node(ROOT, "block", { order, options: { onFault: "block" } });
      await current.run("1").start();
      await reaches(current.run("1"), "blocked");
    }
    isFixed = true;
    await using released = await node(old.folder, "block", { order });
    await released.run("1").resume();
    assert.equal(await released.run("1").result(), "sent");
  });
});

const last = release("793fbd99");

describe("beside a node with the edition, a node of 793fbd99", { skip: old.skip || last.skip }, () => {
  const refusal = ({ MuonError }) =>
    new MuonError("permission_denied", "The login is refused", { id: "muon.postgres" });

  /** Charges, waits for a signal, and ships unless the signal is 0. A child charges, too. */
  function shopOf(name, effects, edition?) {
    const charge = (flow) =>
      flow.step("charge", (_, { key }) => void effects.push([name, "charge", key]), {
        undo: (_, _output, { stepKey }) => void effects.push([name, "refund", stepKey]),
      });
    const order = async (_, flow, muon) => {
      await charge(flow);
      const { data } = await flow.wait("next", "go");
      await flow.step("ship", () => data === 0 ? Promise.reject(refusal(muon)) : undefined);
      if (data === 404) throw new muon.MuonError("not_found", "There is no such street");
      return data;
    };
    return { order, options: { onFault: "block" }, edition };
  }

  test("stores signals and cancels for the runs of the edition, and neither works on them nor undoes them", async () => {
    using _ = keepAlive();
    const effects = [];
    const ids = ["ships", "refused", "canceled"];
    {
      await using current = await node(ROOT, "edition", shopOf("new", effects, 2027));
      for (const id of ids) await current.run(id).start().then(() => reaches(current.run(id), "waiting"));
    }
    await using released = await node(last.folder, "edition", shopOf("old", effects));
    await released.run("ships").start();
    await released.run("ships").send("go", 7);
    await released.run("refused").send("go", 0);
    await released.run("canceled").cancel();
    await sleep(LOOKS);
    assert.equal(effects.length, 3);
    await using _current = await node(ROOT, "edition", shopOf("new", effects, 2027));
    assert.equal(await released.run("ships").result(), 7);
    await reaches(released.run("refused"), "blocked");
    await reaches(released.run("canceled"), "canceled");
    assert.deepEqual(effects.slice(3), [["new", "refund", effects[2][2]]]);
  });

  test("does not take a run of the edition for its own after it has retried that run under a limit", async () => {
    using _ = keepAlive();
    const seen = [];
    const code = (name, edition?) => ({
      edition,
      options: { limit: { runs: 1 } },
      order: (_, flow, { MuonError }) =>
        flow.step(
          "ship",
          () => seen.push(name) === 1 ? Promise.reject(new MuonError("not_found", "No")) : name,
        ),
    });
    {
      await using current = await node(ROOT, "retried-edition", code("new", 2027));
      await current.run("1").start().then(() => reaches(current.run("1"), "failed"));
    }
    await using released = await node(last.folder, "retried-edition", code("old"));
    await released.run("1").retry();
    await sleep(LOOKS);
    await using current = await node(ROOT, "retried-edition", code("new", 2027));
    assert.equal(await current.run("1").result(), "new");
    assert.deepEqual([seen, (await current.run("1").status()).version], [["new", "new"], 1]);
  });

  test("leaves unfinished runs that end with the same results and keys on the other node", async () => {
    using _ = keepAlive();
    const effects = [];
    const signals = [7, 0, 404];
    {
      await using released = await node(last.folder, "unfinished", shopOf("old", effects));
      for (const data of signals) {
        await released.run(`${data}`).start().then(() => reaches(released.run(`${data}`), "waiting"));
      }
    }
    await using current = await node(ROOT, "unfinished", shopOf("new", effects, 2027));
    const results = [];
    for (const data of signals) {
      await current.run(`${data}`).send("go", data);
      results.push(await statusOf(current.run(`${data}`).result()));
    }
    assert.deepEqual(results, ["ok", "permission_denied", "not_found"]);
    assert.deepEqual(effects.slice(3), effects.slice(1, 3).map(([, , key]) => ["new", "refund", key]));
  });
});

const preview6 = release("00c1d0e5");

test("a node of 00c1d0e5 refuses noEffect, and leaves a run with a new key to newer nodes", {
  skip: preview6.skip,
}, async () => {
  using _ = keepAlive();
  const effects = [];
  const code = (name) => ({
    edition: 2027,
    async order(_, flow, { MuonError }) {
      await flow.step("charge", (_, { key }) => {
        if (effects.push([name, key]) === 1) throw new MuonError("aborted", "Unknown", { id: "muon.once" });
      }, { undo: (_, __, { stepKey }) => void effects.push([name, stepKey]) });
      await flow.wait("ready", "go");
      throw new MuonError("not_found", "Sold out");
    },
  });
  {
    await using released = await node(preview6.folder, "new-key", code("old"));
    await released.run("1").start().then(() => reaches(released.run("1"), "blocked"));
    const refusal = await changeAsOperator(released.service, {
      action: "resume",
      noEffect: true,
      service: "shop",
      workflow: "order",
      id: "1",
    }).catch((error) => error);
    assert.match(refusal.detail, /too old for noEffect/);
  }
  {
    await using current = await node(ROOT, "new-key", code("new"));
    await current.run("1").resume({ noEffect: true }).then(() => reaches(current.run("1"), "waiting"));
  }
  await using released = await node(preview6.folder, "new-key", code("old"));
  await released.run("1").send("go", 1);
  await sleep(LOOKS);
  await using current = await node(ROOT, "new-key", code("new"));
  await reaches(current.run("1"), "failed");
  assert.deepEqual(effects.map(([name]) => name), ["old", "new", "new"]);
  assert.notEqual(effects[1][1], effects[0][1]);
  assert.deepEqual([effects[2][1], (await current.run("1").status()).version], [effects[1][1], 1]);
});
