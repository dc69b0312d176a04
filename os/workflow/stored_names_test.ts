import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { definitionOf, MuonError, Service } from "../../mod.ts";
import { replay } from "../../testing.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { Every, Workflow, workflowCallOf, workflows } from "../mod.ts";
import { joinResponseMessages } from "./inspect/messages.ts";

const limit = { runs: 1 };

/** The same service before and after its methods are renamed. `keys` gets the keys of the steps. */
function shops() {
  const keys = [];
  const guarded = new Set();
  const interceptors = [(next) => (call) => (guarded.add(workflowCallOf(call).workflow), next(call))];
  const parent = async (flow, child) => {
    const packed = [await flow.call("first", child), await flow.call("second", child)];
    await flow.step("send", (_, { key }) => void keys.push(key));
    return packed;
  };
  const child = async (flow) => {
    await flow.sleep("packing", MINUTE);
    await flow.step("label", (_, { key }) => void keys.push(key));
    return flow.id;
  };
  @Service("shop")
  class Before {
    @Workflow({ limit, interceptors })
    order(_, flow) {
      return parent(flow, this.pack);
    }

    @Workflow()
    pack(_, flow) {
      return child(flow);
    }
  }
  @Service("shop")
  class After {
    @Workflow({ name: "order", limit, interceptors })
    fulfil(_, flow) {
      return parent(flow, this.wrap);
    }

    @Workflow({ name: "pack" })
    wrap(_, flow) {
      return child(flow);
    }
  }
  return { Before, After, keys, guarded };
}

const serve = (world, cls) => world.serve((service) => service.handle(cls));

describe("a renamed workflow with its old name", () => {
  test("continues its runs with the same keys, children, queue and journals", async () => {
    const outcomes = [];
    for (const isRenamed of [false, true]) {
      await using world = new WorkflowWorld();
      // Keys depend on the time of the start.
      await world.clock.advance(Date.parse("2100-01-01") - world.clock.wall());
      const { Before, After, keys, guarded } = shops();
      const old = await serve(world, Before);
      for (const id of ["1", "2"]) await workflows(old, "shop").order(id).start();
      await world.clock.advance(MINUTE / 2);
      const ask = async (action) =>
        await joinResponseMessages(
          await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action, id: "1" }),
        );
      assert.deepEqual(await replay(After, await ask("export")), ["first"]);
      await world.until(old.stop());
      const service = await serve(world, isRenamed ? After : Before);
      const run = workflows(service, "shop")[isRenamed ? "fulfil" : "order"];
      await world.clock.advance(5 * MINUTE);
      const [{ workflows: described }] = await debugAsOwner(world, "Debug.Describe");
      outcomes.push({
        results: [await run("1").result(), await run("2").result()],
        journal: await ask("export"),
        described,
        keys,
        guarded,
      });
      assert.equal(keys.length, 6);
    }
    assert.deepEqual(outcomes[1], outcomes[0]);
  });

  test("is retried by the name of its method", async () => {
    await using world = new WorkflowWorld();
    let attempts = 0;
    @Service("shop")
    class Shop {
      @Workflow({ name: "order" })
      fulfil(_, flow) {
        return flow.step("charge", () => ++attempts > 1 || Promise.reject(new MuonError("not_found", "no")));
      }
    }
    const run = workflows(await serve(world, Shop), "shop").fulfil("1");
    await run.start();
    assert.equal(await world.state(run, 1_000), "failed");
    await run.retry();
    assert.equal(await world.state(run, 1_000), "done");
  });
});

test("a stored name must be valid, and stand for one workflow or job of its service", () => {
  const scan = (first, second) => {
    @Service("shop")
    class Shop {
      @Workflow({ name: first })
      order() {}

      @Workflow({ name: second })
      pack() {}

      @Every(1_000)
      report() {}
    }
    return definitionOf(Shop);
  };
  scan("order", "größe$2.a-b");
  assert.throws(() => scan("a", "a"), /"order" and "pack" both have the name "a"/);
  assert.throws(() => scan("pack", undefined), /"pack" and "order" both have the name "pack"/);
  assert.throws(() => scan("report", undefined), /both have the name "report"/);
  for (const name of ["", "a/b", "a b", "a".repeat(129), 7, null]) {
    assert.throws(() => scan(name, undefined), /member "order": name must be 1 to 128/);
  }
});
