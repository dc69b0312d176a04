/**
 * Writes the orders of one customer in batches, or deletes them. The orders of another customer must stay.
 *
 *   load.ts sqlite|postgres set|where|prefix
 */
import { join } from "node:path";
import process from "node:process";
import * as z from "zod";
import { deleteMany, table } from "../../os/mod.ts";
import { meshOn } from "../buckets/store.ts";
import { measure, settings } from "../load.ts";

const [store, how] = process.argv.slice(2);
const { address, calls, inflight, directory } = settings();
const mesh = await meshOn(
  store === "sqlite" ? `sqlite:${join(directory, "kv.db")}` : `postgres://postgres@${address}/postgres`,
);
const Order = z.object({ customer: z.string(), note: z.string(), at: z.date() });
const orders = mesh.use(table("orders", Order, { index: [["customer", "at"]] }));
const others = Math.ceil(calls / 10);

// The first query builds the index.
await orders.count();
await write("other", others);
if (how !== "set") await write("leaving", calls);
await measure(async () => {
  const began = performance.now();
  if (how === "set") await write("leaving", calls);
  else if (await remove() !== calls) throw new Error("wrong number of deleted rows");
  const elapsed = performance.now() - began;
  if (await orders.count() !== others + (how === "set" ? calls : 0)) throw new Error("wrong rows are left");
  return { calls, elapsed };
});

async function write(customer: string, count: number): Promise<void> {
  const note = "Please leave the parcel at the door. ".repeat(4);
  for (let first = 0; first < count; first += inflight) {
    const batch = Array.from({ length: Math.min(inflight, count - first) }, (_, n) => first + n);
    await Promise.all(
      batch.map((n) => orders.set(`${customer}/${n}`, { customer, note, at: new Date(n * 60_000) })),
    );
  }
}

function remove(): Promise<number> {
  return how === "where"
    ? deleteMany(orders, { where: { customer: "leaving" } })
    : deleteMany(orders, { prefix: "leaving/" });
}
