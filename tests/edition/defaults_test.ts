/** The defaults that the edition fills in. Each yields to a written option, and follows the class in a mixed process. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { describe, test } from "node:test";
import { createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { outbox } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { MINUTE, WorkflowWorld } from "../support/worlds/workflow_world.ts";

const edition = 2027;

describe("a long outage", () => {
  for (
    const [service, options, expected] of [
      [{}, {}, ["failed", "charge", "refund"]],
      [{ edition }, {}, ["blocked", "charge"]],
      [{ edition }, { onFault: "fail" }, ["failed", "charge", "refund"]],
    ]
  ) {
    test(`leaves a run ${expected[0]} with ${JSON.stringify({ ...service, ...options })}`, async () => {
      await using world = new WorkflowWorld();
      const effects = [];
      const order = async (_, flow) => {
        await flow.step("charge", () => void effects.push("charge"), {
          undo: () => void effects.push("refund"),
        });
        await flow.step("ship", () => Promise.reject(new Error("The warehouse is away")));
      };
      const { run } = await world.node(order, options, { service });
      await run().start();
      assert.deepEqual([await world.state(run(), 20 * MINUTE), ...effects], expected);
    });
  }
});

test("a run that began with the edition also blocks on a node without it, unless that has onFault", async () => {
  await using world = new WorkflowWorld();
  const order = (_, flow) =>
    flow.step("ship", () => Promise.reject(new MuonError("unimplemented", "not yet")));
  const states = [];
  for (const [options, service] of [[{}, { edition }], [{}, {}], [{ onFault: "fail" }, {}]]) {
    const { run, stop } = await world.node(order, options, { service });
    await (states.length === 0 ? run().start() : run().resume());
    states.push(await world.state(run(), 20 * MINUTE));
    await stop();
  }
  assert.deepEqual(states, ["blocked", "blocked", "failed"]);
});

describe("the lane of an outbox", () => {
  for (
    const [lane, expected] of [[undefined, [true, false]], ["common", [false, false]], ["service", [
      true,
      true,
    ]]]
  ) {
    test(`follows each writer, with lane: ${lane}`, async () => {
      const sql = new DatabaseSync(":memory:");
      const events = outbox({ name: "sql", open: () => sql }, { lane });
      const writer = (name, options) => {
        @Service(name, { ...options, uses: [events] })
        class Writer {
          @Method()
          write(delay, ctx) {
            sql.exec("BEGIN");
            ctx.use(events).publish(sql, "written", name, { delay });
            sql.exec("COMMIT");
          }
        }
        return Writer;
      };
      const arrived = Promise.withResolvers();
      await using service = createService({ ...inMemory({ isolated: true }), log: SILENT })
        .handle(writer("old", {})).handle(writer("new", { edition })).subscribe("written", arrived.resolve);
      await service.start();
      for (const name of ["new", "old"]) await service.client(name).write(60_000);
      const rows = sql.prepare(
        "SELECT header ->> 'Micro-Outbox-Lane' AS lane FROM muon_outbox ORDER BY position",
      );
      assert.deepEqual(rows.all().map(({ lane }) => lane !== null), expected);
      await service.client("new").write(0);
      assert.equal(await arrived.promise, "new");
    });
  }
});
