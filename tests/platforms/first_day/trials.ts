import { run, Service } from "@muon/muon";
import { type Flow, Workflow } from "@muon/muon/os";
import * as z from "zod";

const signals = { paid: z.void() };

@Service("trials")
export class Trials {
  @Workflow({ input: z.string(), signals })
  async trial(user: string, flow: Flow<typeof signals>) {
    await flow.step("welcome", (ctx) => ctx.publish("trial.began", user));
    const paid = await flow.wait("payment", "paid", { timeout: 14 * 86_400_000 });
    if (!paid) await flow.step("close", (ctx) => ctx.publish("trial.ended", user));
  }
}

await run(Trials);
