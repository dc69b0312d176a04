import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { type Context, contract, Method, MuonError, Service } from "../../../mod.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { fromBase64Url, text } from "../../../runtime/base/util/bytes.ts";
import { bearer } from "../../../tests/support/worlds/auth_world.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { allow, allowAnyone, auth, type Flow, Workflow, workflows } from "../../mod.ts";
import { WorkflowKeys } from "../store/keys.ts";
import { storedId } from "../store/run_id.ts";
import { encodeRunRecord } from "../store/run_record.ts";

const signals = { go: z.void() };
const OWNED = { signals, perAccount: true, interceptors: [allowAnyone] };

async function order(input, flow) {
  if (input === "fail") throw new MuonError("failed_precondition", "a secret");
  flow.show("a view");
  await flow.wait("go", "go");
}

const metadataOf = (account, issuer) => ({
  "muon-account": account,
  ...issuer && { "muon-account-issuer": issuer },
});
const idsOf = ({ runs }) => runs.map(({ id }) => id);

/** Returns the workflow as the service sees it, with the further members of a handler's context. */
function ownOf({ service }, context = {}) {
  const caller = { client: (...all) => service.client(...all), use: (one) => service.use(one), ...context };
  return workflows(caller, "shop").order;
}

const ownFor = (node, account, issuer) =>
  ownOf(node, { metadata: Metadata.from(metadataOf(account, issuer)) });

async function start(world, node, id, { account, issuer, input } = {}) {
  await node.run(id).start(input, account && { metadata: metadataOf(account, issuer) });
  await world.clock.advance(10);
}

/** Stores the records of runs that have ended, the first one as the oldest. */
function addEndedRuns(world, runs) {
  const keys = new WorkflowKeys("shop", "order");
  for (const [started, { id, account, state = "done" }] of runs.entries()) {
    const value = encodeRunRecord({
      state,
      version: 1,
      started,
      ended: started,
      input: "",
      inbox: [],
      account,
    });
    world.memory.commit([{ key: keys.of("run", storedId(id, account)), value }]);
  }
}

async function pagesOf(workflow, query) {
  const pages = [];
  let after;
  do {
    const page = await workflow.list({ ...query, after });
    pages.push(idsOf(page));
    after = page.next;
  } while (after !== undefined);
  return pages;
}

for (const knowsWrites of [true, false]) {
  describe(knowsWrites ? "with the index" : "without the index", () => {
    test("runs are found by state and prefix, the latest first, without their reasons and views", async () => {
      await using world = new WorkflowWorld({ knowsWrites });
      const node = await world.node(order, { signals });
      for (const id of ["b/1", "a-1", "b/2"]) await start(world, node, id);
      await start(world, node, "a-2", { input: "fail" });
      await node.run("b/1").send("go");
      await world.clock.advance(10);
      const own = ownOf(node);
      for (
        const [query, ids] of [
          [undefined, ["a-2", "b/2", "a-1", "b/1"]],
          [{ prefix: "" }, ["a-2", "b/2", "a-1", "b/1"]],
          [{ prefix: "b/" }, ["b/2", "b/1"]],
          [{ state: "waiting" }, ["b/2", "a-1"]],
          [{ state: "waiting", prefix: "a" }, ["a-1"]],
          [{ state: ["done", "failed"] }, ["a-2", "b/1"]],
          [{ state: "blocked" }, []],
          [{ state: [] }, []],
        ]
      ) {
        assert.deepEqual([idsOf(await own.list(query)), await own.count(query)], [ids, ids.length]);
      }
      assert.deepEqual(await pagesOf(own, { limit: 2 }), [["a-2", "b/2"], ["a-1", "b/1"]]);
      assert.equal(await own.count({ limit: 3 }), 3);
      const { reason, view: _, ...failed } = await node.run("a-2").status();
      const { view, ...waiting } = await node.run("b/2").status();
      assert.ok(reason && view);
      assert.deepEqual((await own.list({ limit: 2 })).runs, [failed, waiting]);
    });

    test("a run that another node has just started is found, under the state that status returns", async () => {
      await using world = new WorkflowWorld({ knowsWrites });
      const options = { limit: { runs: 1 } };
      const method = (_, flow) => flow.step("work", () => world.sleep(1_000));
      const [first, second] = [await world.node(method, options), await world.node(method, options)];
      for (const id of ["1", "2"]) {
        await first.run(id).start();
        const { state } = await first.run(id).status();
        assert.ok(idsOf(await ownOf(second).list({ state })).includes(id));
        assert.equal(await ownOf(second).count(), Number(id));
      }
    });

    test("pages are full and counts are exact, also for an account with few runs among many", async () => {
      await using world = new WorkflowWorld({ knowsWrites });
      const all = Array.from({ length: 2_600 }, (_, n) => ({
        id: `o-${n}`,
        account: n % 600 === 0 ? "ada" : n < 400 && n % 2 ? "cy" : "bob",
      }));
      addEndedRuns(world, all);
      const node = await world.node(order, OWNED);
      await world.clock.advance(10_000);
      const ada = ownFor(node, "ada");
      for (const query of [{}, { state: "done" }, { prefix: "o-" }]) {
        node.operations.length = 0;
        assert.deepEqual(await pagesOf(ada, { ...query, limit: 2 }), [
          ["o-2400", "o-1800"],
          ["o-1200", "o-600"],
          ["o-0"],
        ]);
        assert.equal(await ada.count(query), 5);
        assert.ok(node.operations.length < 200, "the records of other accounts are not read one by one");
        assert.equal(await ada.count({ ...query, account: "bob" }), 2_395);
      }
      assert.deepEqual(
        (await pagesOf(ownFor(node, "cy"), { limit: 150 })).flat(),
        all.filter(({ account }) => account === "cy").map(({ id }) => id).reverse(),
      );
      const cursor = text(fromBase64Url((await ada.list({ limit: 2 })).next));
      assert.match(cursor, /^1800:o-1800@/, "the cursor names no run of another account");
    });

    test("the users of two issuers with one id each find the runs that status finds", async () => {
      await using world = new WorkflowWorld({ knowsWrites });
      const node = await world.node(order, OWNED);
      for (const [id, issuer] of ["1x", "2x", "2y", "3y", "4y", "5y", "6y", "6x"]) {
        await start(world, node, id, { account: "ada", issuer });
      }
      const [ofX, ofY] = [ownFor(node, "ada", "x"), ownFor(node, "ada", "y")];
      assert.deepEqual(await pagesOf(ofX, { limit: 2 }), [["6", "2"], ["1"]]);
      assert.deepEqual(idsOf(await ofY.list({ account: "ada" })), ["6", "5", "4", "3", "2"]);
      assert.deepEqual([await ofX.count(), await ofY.count(), await ofX.count({ limit: 2 })], [3, 5, 2]);
      assert.equal(await ownFor(node, "ada", "z").count(), 0);
    });
  });
}

test("runs that have started in the same millisecond are each listed once", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  const node = await world.node(order, OWNED);
  for (const account of ["ada", "bob"]) for (const id of ["1", "2"]) await node.run(id, { account }).start();
  assert.deepEqual(await pagesOf(ownOf(node), { allAccounts: true, limit: 1 }), [["1"], ["1"], ["2"], ["2"]]);
});

test("with perAccount, a handler finds its caller's runs, unless it names others", async () => {
  @Service("desk", { interceptors: [allow("*")] })
  class Desk {
    @Workflow({ perAccount: true })
    async ticket(_: void, flow: Flow) {
      await flow.sleep("rest", 60_000);
    }

    @Method()
    mine(_: void, ctx: Context) {
      return workflows<Desk>(ctx, "desk").ticket.list();
    }
  }
  await using world = new WorkflowWorld();
  const service = await world.serve((one) => one.handle(Desk));
  const login = async (id) => bearer(await service.use(auth).issue({ id, scopes: [] }));
  const { ticket } = workflows<Desk>(service, "desk");
  for (const name of ["ada", "bob"]) {
    await ticket(`of ${name}`).start(undefined, await login(name));
    await world.clock.advance(10);
  }
  const { metadata } = await login("ada");
  for (const key of ["muon-account", "muon-run-account"]) {
    const page = await service.client<Desk>("desk").mine(undefined, {
      metadata: { ...metadata, [key]: "bob" },
    });
    assert.deepEqual(idsOf(page), ["of ada"]);
  }
  for (const find of [ticket.list, ticket.count]) {
    await assert.rejects(find(), { status: "unauthenticated", detail: /allAccounts/ });
    await assert.rejects(find({ account: undefined, allAccounts: false }), { status: "unauthenticated" });
  }
  assert.deepEqual(idsOf(await ticket.list({ account: "bob" })), ["of bob"]);
  assert.deepEqual((await ticket.list({ allAccounts: true })).runs.map(({ account }) => account), [
    "bob",
    "ada",
  ]);
  const Tickets = contract("desk", {}, { workflows: { ticket: {} } });
  assert.equal(await workflows(service, Tickets).ticket.count({ allAccounts: true }), 2);
  await world.until(service.stop());
});

test("a run from before perAccount is found by its starter, and a run of an account is hidden without the option", async () => {
  await using world = new WorkflowWorld();
  const before = await world.node(order, { signals });
  await start(world, before, "old", { account: "ada" });
  await start(world, before, "of nobody");
  const node = await world.node(order, OWNED);
  await start(world, node, "new", { account: "ada" });
  assert.deepEqual(idsOf(await ownFor(node, "ada").list()), ["new", "old"]);
  assert.equal(await ownFor(node, "bob").count(), 0);
  assert.deepEqual(idsOf(await ownOf(before).list()), ["of nobody", "old"]);
});

test("only a process that serves the workflow finds its runs", async () => {
  await using world = new WorkflowWorld();
  const { client, service } = await world.node(order, { signals });
  for (const find of [client.order.list, client.order.count]) {
    await assert.rejects(find(), {
      status: "failed_precondition",
      detail: /Only a process that serves shop/,
    });
  }
  await assert.rejects(workflows(service, "shop").other.list(), /has no workflow other/);
});

test("an invalid option is refused by its name", async () => {
  await using world = new WorkflowWorld();
  const own = ownOf(await world.node(order, { signals }));
  for (
    const [name, values] of Object.entries({
      state: ["open", ["done", "open"], null],
      prefix: [1, "a\n", "a".repeat(129)],
      limit: [0, 501, 1.5, "5"],
      after: ["", "1:a", "abcd", 5, null],
      account: ["", 5],
      allAccounts: ["true"],
    })
  ) {
    for (const value of values) {
      await assert.rejects(own.list({ [name]: value }), {
        status: "invalid_argument",
        detail: new RegExp(name),
      });
    }
  }
  await assert.rejects(own.count({ account: "ada", allAccounts: true }), /either account or allAccounts/);
  await assert.rejects(own.list({ status: "done" }), /Unknown option "status"/);
  await assert.rejects(own.count({ after: "a" }), /Unknown option "after"/);
  await assert.rejects(own.list("done"), /must be an object/);
});

test("a search ends when its caller has gone", async () => {
  for (const knowsWrites of [true, false]) {
    await using world = new WorkflowWorld({ knowsWrites });
    const own = ownOf(await world.node(order, { signals }), { signal: AbortSignal.abort(new Error("gone")) });
    for (const find of [own.list, own.count]) await assert.rejects(find({ state: "done" }), /gone/);
  }
});

test("without perAccount, an account finds the runs that it has started", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node((_, flow) => flow.sleep("a day", 86_400_000));
  for (const [id, account] of [["1", "ada"], ["2", "bob"], ["3", undefined], ["4", "ada"]]) {
    await start(world, node, id, { account });
  }
  const own = ownOf(node);
  assert.deepEqual([idsOf(await own.list({ account: "ada" })), await own.count()], [["4", "1"], 4]);
});
