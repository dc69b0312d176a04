/**
 * The other process: performs each line of its input.
 *
 *   holder.ts URL TTL
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { type Lease, lock } from "../../os/mod.ts";
import { bucket, meshOn } from "../buckets/store.ts";

const [url, ttl] = process.argv.slice(2) as [string, string];
const orders = await bucket(url);
const leader = (await meshOn(url)).use(lock("leader", { ttl: Number(ttl) }));
let lease: Lease | undefined;
for await (const line of createInterface({ input: process.stdin })) {
  if (line === "acquire") lease = await leader.acquire();
  else if (line === "release") await lease!.release();
  else await orders.set("1", { id: "1", cents: 1 });
  console.log("done");
}
process.exit(0);
