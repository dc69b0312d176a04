/** What the caller of a method learns if the method addresses a run that has ended. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { Workflow, workflows } from "../mod.ts";

@Service("orders")
class Orders {
  @Workflow({ signals: { note: z.void() } })
  fulfil() {}

  @Method({ input: z.string() })
  async change(action, ctx) {
    const run = workflows(ctx, "orders").fulfil("secret-id");
    await (action === "send" ? run.send("note") : run[action]());
  }

  @Method()
  async indirect(_, ctx) {
    await ctx.client("orders").change("cancel");
  }
}

test("a method that is too late for a run fails with failed_precondition, which goes no further", async () => {
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT });
  await service.handle(Orders).start();
  const run = workflows(service, "orders").fulfil("secret-id");
  await run.start();
  await run.result();
  const orders = service.client("orders");
  for (const action of ["cancel", "resume", "send"]) {
    await assert.rejects(orders.change(action), {
      status: "failed_precondition",
      detail: "The run has ended",
    });
  }
  await assert.rejects(orders.indirect(), { status: "internal" });
});
