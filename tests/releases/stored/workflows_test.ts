/** Runs in each state, as format 1 stores them, go on in this release. A new format gets a new file beside the old one. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { fromBase64 } from "../../../runtime/base/util/bytes.ts";
import { DAY, WorkflowWorld } from "../../support/worlds/workflow_world.ts";

/** When the entries were written. */
const WRITTEN = 1_800_000_000_000;
const options = { signals: { paid: z.date() }, limit: { by: ({ customer }) => customer, runs: 1 } };

/** The workflow that has written the entries. `work` is called with the id of the run and the name of each attempt. */
function orderWith(work) {
  return async (_, flow) => {
    const undo = (_ctx, output) => work(flow.id, `refund ${output}`);
    await flow.step("charge", (ctx, attempt) => work(flow.id, "charge", ctx, attempt) ?? 900n, { undo });
    await flow.sleep("pause", DAY);
    const paid = await flow.wait("payment", "paid", { timeout: DAY });
    if (paid === undefined) throw new MuonError("not_found", "unpaid");
    return paid.data;
  };
}

test("runs of format 1 go on with their keys, signals and places", async () => {
  await using world = new WorkflowWorld();
  world.clock.jump(WRITTEN - world.clock.wall());
  const lines = readFileSync(new URL("workflows_1.jsonl", import.meta.url), "utf8").trimEnd().split("\n");
  world.memory.commit(
    lines.map((line) => JSON.parse(line)).map(({ key, value }) => ({ key, value: fromBase64(value) })),
  );
  const done = [];
  const note = (id, name, ctx, attempt) =>
    void done.push(
      ctx
        ? `${id} ${ctx.metadata.get("tenant")} ${attempt.attempt} ${attempt.key.slice(0, 12)}`
        : `${id} ${name}`,
    );
  const { run } = await world.node(orderWith(note), options);

  assert.deepEqual(await run("done").result(), new Date(1));
  await assert.rejects(run("failed").result(), { status: "not_found", detail: "unpaid" });
  await run("sleeping/1").start({ customer: "ada" });
  await run("sleeping/1").send("paid", new Date(2), { idempotencyKey: "k" });
  assert.deepEqual((await run("sleeping/1").status()).unread, ["paid"]);
  await run("blocked").resume();
  await world.clock.advance(1.5 * DAY);
  assert.deepEqual([await run("sleeping/1").result(), await world.state(run("blocked"))], [
    new Date(2),
    "failed",
  ]);
  assert.deepEqual(done, [
    "blocked refund 900",
    "retrying t 2 39cc431e333d",
    "running t 1 88305ef807e0",
    "queued t 1 b477e8ee81ba",
  ]);
});
