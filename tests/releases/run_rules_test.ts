/**
 * Runs that 0.1.0 has begun for a service without its edition go on under the rules with which they began. A node of
 * 0.3.0 starts no child for a parent in another service, and does not harm one.
 */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { keepAlive } from "../support/keep_alive.ts";
import { release } from "../support/releases.ts";
import { optionsOf, outputOf, releaseIn } from "./stored/release.ts";

const old = release("d7ac3eb1");
/** The last release that knows no parents in other services. */
const withoutParents = release("8b1e632b");

/** Starts a node whose runs charge, meet a fault, and wait. Then they throw the fault, or return its status. */
async function nodeOf(folder, keys) {
  const muon = await releaseIn(folder);
  @muon.Service("shop")
  class Shop {
    @muon.Workflow({ signals: { go: z.void() } })
    async order(rethrows, flow) {
      await flow.step("charge", (_, { key }) => void keys.push(`charge ${flow.id} ${key}`), {
        undo: (_, __, { stepKey }) => void keys.push(`refund ${flow.id} ${stepKey}`),
      });
      const fault = await flow.step("ship", () => {
        throw new muon.MuonError("unimplemented", "The warehouse lacks this method", { id: "muon.server" });
      }).catch((error) => error);
      await flow.wait("operator", "go");
      if (rethrows) throw fault;
      return fault.status;
    }
  }
  const settings = { kv: `sqlite://${join(old.folder, "runs.db")}` };
  const options = await optionsOf(muon, { broker: "memory", settings });
  const service = muon.createService(options).handle(Shop);
  await service.start();
  return {
    order: muon.workflows(service, "shop").order,
    export: async (id) =>
      JSON.parse(await outputOf(muon, options, ["workflows", "export", "shop", "order", id])),
    replay: (journal) => muon.replay(new Shop(), journal),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

const reaches = (run, state) => until(async () => (await run.status()).state === state, { what: state });

test(
  "a recorded fault reaches the method of a stored run, and undoes it with its keys",
  { skip: old.skip },
  async () => {
    using _ = keepAlive();
    const keys = [];
    let journal;
    {
      await using released = await nodeOf(old.folder, keys);
      for (const id of ["handles", "rethrows"]) {
        await released.order(id).start(id === "rethrows");
        await reaches(released.order(id), "waiting");
      }
      journal = await released.export("rethrows");
    }
    await using current = await nodeOf(ROOT, keys);
    assert.deepEqual(await current.replay(journal), ["operator"]);
    assert.deepEqual(await current.export("rethrows"), journal);

    for (const id of ["handles", "rethrows"]) {
      await current.order(id).start(id === "rethrows");
      await current.order(id).send("go");
    }
    await reaches(current.order("handles"), "done");
    assert.equal(await current.order("handles").result(), "unimplemented");
    await reaches(current.order("rethrows"), "failed");
    assert.deepEqual(keys.slice(2), [keys[1].replace("charge", "refund")]);

    await current.order("new").start(true);
    await reaches(current.order("new"), "blocked");
  },
);

/** Starts a node of `shop`, whose run calls `shipping`, or one of `shipping`, whose run returns a signal's data. */
async function familyNodeOf(name, folder, written) {
  const muon = await releaseIn(folder);
  @muon.Service("shop")
  class Shop {
    @muon.Workflow({})
    order(_, flow) {
      return flow.call("parcel", muon.workflows(flow, "shipping").ship, undefined, { id: flow.id });
    }
  }
  @muon.Service("shipping")
  class Shipping {
    @muon.Workflow({ signals: { signed: z.string() } })
    async ship(_, flow) {
      return (await flow.wait("signature", "signed")).data;
    }
  }
  const { transport: _, ...options } = await optionsOf(muon, {
    registry: `file://${join(withoutParents.folder, "registry")}`,
    broker: "memory",
    settings: { kv: `sqlite://${join(withoutParents.folder, `${name}.db`)}` },
  }, written);
  const service = muon.createService({ ...options, address: "127.0.0.1:0" });
  await service.handle(name === "shop" ? Shop : Shipping).start();
  const { order, ship } = muon.workflows(service, name);
  return { run: (name === "shop" ? order : ship)("1"), [Symbol.asyncDispose]: () => service.stop() };
}

test(
  "a node of 0.3.0 refuses the start of a child, and can end a child that a current node has started",
  { skip: withoutParents.skip },
  async () => {
    using _ = keepAlive();
    {
      await using parent = await familyNodeOf("shop", ROOT);
      {
        await using released = await familyNodeOf("shipping", withoutParents.folder);
        await parent.run.start();
        await reaches(parent.run, "blocked");
        assert.match(
          (await parent.run.status()).reason,
          /^Cannot begin .* in shipping: .* parent: is unknown/,
        );
        await assert.rejects(released.run.status(), { status: "not_found" });
      }
      {
        await using current = await familyNodeOf("shipping", ROOT);
        await parent.run.resume();
        await until(async () => (await current.run.status().catch(() => {}))?.state === "waiting");
        await reaches(parent.run, "waiting");
      }
      await using released = await familyNodeOf("shipping", withoutParents.folder);
      await released.run.send("signed", "Ada");
      await reaches(released.run, "done");
    }
    // That node has sent no notice, so the parent needs its next check. These nodes' clocks show two days later.
    await using _current = await familyNodeOf("shipping", ROOT, Date.now());
    await using parent = await familyNodeOf("shop", ROOT, Date.now());
    await reaches(parent.run, "done");
    assert.equal(await parent.run.result(), "Ada");
  },
);
