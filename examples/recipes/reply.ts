/** A workflow that replies to each signal, through a key that the sender watches. */
import { Service } from "@muon/muon";
import { type Flow, kv, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import { start } from "./start.ts";

const board = kv("auction-board", z.string());
const signals = { bid: z.object({ cents: z.int(), replyTo: z.string() }) };

@Service("auctions")
class Auctions {
  @Workflow({ signals })
  async auction(_: void, flow: Flow<typeof signals>) {
    let best = 0;
    for (let n = 1; n <= 10; n++) {
      const { data: { cents, replyTo } } = await flow.wait(`bid ${n}`, "bid");
      const reply = cents > best ? "accepted" : "too low";
      best = Math.max(best, cents);
      await flow.step(
        `reply ${n}`,
        async (ctx) => void await ctx.use(board).set(replyTo, reply, { ttl: 60_000 }),
      );
    }
  }
}

await using service = await start(Auctions);
const run = workflows<Auctions>(service, "auctions").auction("lamp");

async function bid(cents: number) {
  const replyTo = crypto.randomUUID();
  await run.send("bid", { cents, replyTo });
  for await (const change of service.use(board).watch(replyTo, { signal: AbortSignal.timeout(5_000) })) {
    if (change.type === "set") return change.entry.value;
    if (change.type === "sync" && change.entries[0]) return change.entries[0].value;
  }
}

await run.start();
console.log(await bid(500), await bid(300));
