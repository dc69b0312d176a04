/** A step and its undo that change a counter exactly once, in whatever order their attempts arrive. */
import { type Context, MuonError, Service } from "@muon/muon";
import { type Flow, kv, transaction, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import { start } from "./start.ts";

const sold = kv("tickets.sold", z.int());
const holds = kv("tickets.holds", z.enum(["held", "released"]));

function hold(ctx: Context, key: string) {
  return transaction(ctx, async (tx) => {
    if (await tx.use(holds).get(key)) return;
    await tx.use(sold).update("gala", (n = 0) => n + 1);
    await tx.use(holds).set(key, "held");
  });
}

function release(ctx: Context, key: string) {
  return transaction(ctx, async (tx) => {
    if (await tx.use(holds).get(key) === "held") await tx.use(sold).update("gala", (n = 0) => n - 1);
    await tx.use(holds).set(key, "released");
  });
}

@Service("tickets")
class Tickets {
  @Workflow({})
  async buy(_: void, flow: Flow) {
    await flow.step("hold", (ctx, { key }) => hold(ctx, key), {
      undo: (ctx, _output, { stepKey }) => release(ctx, stepKey),
    });
    throw new MuonError("failed_precondition", "declined");
  }
}

await using service = await start(Tickets);
const run = workflows<Tickets>(service, "tickets").buy("1");
await run.start();
console.log(await run.result().catch((error) => error.detail), await service.use(sold).get("gala"));
