import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { exposureOf } from "../../web/routing/exposure.ts";
import { metadataOf } from "../../web/gateway/unlisted_methods.ts";
import { accountOf, allow, auth, workflowCallOf } from "../mod.ts";

const signals = { go: z.void() };
const TRACE = "0af7651916cd43dd8448eb211c80319c";

const login = async ({ service }, id) => bearer(await service.use(auth).issue({ id, scopes: ["customer"] }));

describe("the steps of a run", () => {
  test("have the account, metadata and trace of its start, and the journal has no credentials", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(
      async (_, flow) => {
        await flow.sleep("s", MINUTE);
        return flow.step("a", async (ctx) => {
          await ctx.publish("placed", 1);
          return [accountOf(ctx).id, Object.fromEntries(ctx.metadata)];
        });
      },
      { interceptors: [allow("customer")] },
      { service: { forward: ["authorization"] } },
    );
    const publishers = [];
    await world.serve(
      (service) =>
        service.subscribe("placed", (_, ctx) => void publishers.push(accountOf(ctx).id), { everyNode: true }),
      { name: "mailer", interceptors: [allow("customer")] },
    );
    const ada = await login(node, "ada");
    const secrets = {
      cookie: "s=hunter2",
      "x-api-key": "hunter2",
      "muon-proof": "hunter2",
      "idempotency-key": "hunter2",
    };
    const traceparent = `00-${TRACE}-b7ad6b7169203331-01`;
    await node.run().start(undefined, {
      metadata: { ...ada.metadata, ...secrets, "x-tenant": "t", traceparent },
    });
    await world.clock.advance(MINUTE);
    const [account, metadata] = await node.run().result(ada);
    assert.deepEqual([account, publishers, Object.keys(metadata).sort()], ["ada", ["ada"], [
      "traceparent",
      "x-tenant",
    ]]);
    assert.ok(metadata.traceparent.includes(TRACE));
    for (const { value } of world.memory.list("muon.flow/")) {
      assert.doesNotMatch(new TextDecoder().decode(value), /hunter2|Bearer|eyJ/);
    }
  });
});

describe("a guard", () => {
  test("sees the operation and the id, so that users reach only their own runs", async () => {
    await using world = new WorkflowWorld();
    const seen = [];
    const ownRuns = (next) => (call) => {
      const { workflow, operation, id } = workflowCallOf(call);
      seen.push(`${workflow} ${operation} ${id}`);
      if (id === accountOf(call).id) return next(call);
      throw new MuonError("permission_denied", "This is not your run");
    };
    const node = await world.node((_, flow) => flow.sleep("s", MINUTE), {
      signals,
      interceptors: [allow("*"), ownRuns],
    });
    const run = node.run("ada");
    const calls = {
      start: [undefined],
      send: ["go", undefined],
      status: [],
      resume: [],
      cancel: [],
      result: [],
    };
    const statuses = async (options) => {
      const all = [];
      for (const [name, args] of Object.entries(calls)) all.push(await statusOf(run[name](...args, options)));
      return all;
    };
    const bob = await login(node, "bob");
    assert.deepEqual(await statuses({}), Array(6).fill("unauthenticated"));
    assert.deepEqual(await statuses(bob), Array(6).fill("permission_denied"));
    assert.deepEqual(seen, Object.keys(calls).map((name) => `order ${name} ada`));
    assert.deepEqual(await statuses(await login(node, "ada")), [...Array(5).fill("ok"), "canceled"]);
    await assert.rejects(node.run(["bob"]).status(bob), { status: "invalid_argument" });
    assert.equal(workflowCallOf({ input: { id: "1" } }), undefined);
  });

  test("keeps the idempotency keys of two accounts apart", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.sleep("s", MINUTE), {
      signals,
      interceptors: [allow("*")],
    });
    await node.run().start(undefined, await login(node, "ada"));
    for (const id of ["ada", "bob", "ada"]) {
      await node.run().send("go", undefined, { ...await login(node, id), idempotencyKey: "k" });
    }
    assert.equal(world.runRecord().inbox.length, 2);
  });
});

describe("outside of the mesh", () => {
  for (
    const [options, expected] of [
      [{}, []],
      [{ perAccount: true }, ["orderStart"]],
      [{ perAccount: false }, ["orderStart"]],
      [{ perAccount: false, expose: ["result"], http: { cancel: "DELETE /orders/:id" } }, [
        "orderStart",
        "orderCancel",
        "orderResult",
      ]],
    ]
  ) {
    test(`with perAccount: ${options.perAccount}, a pattern exposes [${expected}], also if the registry lists no methods`, async () => {
      await using world = new WorkflowWorld();
      const { mesh } = await world.node(() => {}, { signals, ...options });
      const [record] = await mesh.registry.getService("shop");
      const described = (await mesh.call("shop", "Debug.Describe")).endpoints;
      for (
        const endpoints of [
          record.endpoints,
          described.map((one) => ({ name: one.name, metadata: metadataOf(one) })),
        ]
      ) {
        const exposed = endpoints.filter((one) => exposureOf("shop,shop.orderSend").allows(record, one));
        assert.deepEqual(exposed.map(({ metadata }) => metadata.member), expected);
      }
    });
  }

  test("a status has no reason", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(() => null.x, { perAccount: false, expose: ["status"] });
    await run().start();
    const { state, reason } = await world.status(run());
    assert.deepEqual([state, reason], ["blocked", undefined]);
  });
});
