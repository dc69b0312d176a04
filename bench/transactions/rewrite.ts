/**
 * Rewrites a table, or writes its rows anew.
 *
 *   rewrite.ts sqlite|postgres limit|muon
 */
import { join } from "node:path";
import process from "node:process";
import * as z from "zod";
import { rewrite, table } from "../../os/mod.ts";
import { meshOn } from "../buckets/store.ts";
import { loop, measure, settings } from "../load.ts";

const [engine, how] = process.argv.slice(2);
const { address, calls, directory } = settings();
const mesh = await meshOn(
  engine === "sqlite" ? `sqlite:${join(directory, "kv.db")}` : `${engine}://${address}`,
);
const Stay = z.object({ guest: z.string(), hotel: z.int(), nights: z.array(z.iso.date()) });
const stay = (n: number): z.infer<typeof Stay> => ({
  guest: `guest ${n}`,
  hotel: n % 80,
  nights: ["2027-03-01", "2027-03-02"],
});
const old = mesh.use(table("stays", Stay.extend({ note: z.string() })));
const now = mesh.use(
  table("stays", Stay.extend({ wish: z.string(), state: z.string().default("open") }), { index: ["state"] }),
);

await now.count();
await loop(async (n) => void await old.set(`${n}`, { ...stay(n), note: "a cot" }), calls, settings());
await measure(async () => {
  if (how === "muon") await rewrite(now, ({ note, ...others }) => ({ wish: note, ...others }));
  else {await loop(
      async (n) => void await now.set(`${n}`, { ...stay(n), wish: "a cot", state: "open" }),
      calls,
      settings(),
    );}
  if (await now.count({ where: { state: "open" } }) !== calls) throw new Error("rows are missing");
  return { calls };
});
