/**
 * Counts the connections of nodes that all work at once.
 *
 *   connections.ts <nodes>
 */
import process from "node:process";
import postgres from "postgres";
import { busyNode } from "../../engines/postgres/test_support/growth.ts";
import { measure, settings } from "../load.ts";

const { address, calls } = settings();
const url = `postgres://postgres@${address}/postgres`;
const sql = postgres(url, { max: 1 });
const count = async (): Promise<number> =>
  (await sql`SELECT FROM pg_stat_activity WHERE application_name = 'muon'`).length;
let most = await count();
const nodes = await Array.fromAsync(
  { length: Number(process.argv[2]) },
  (_, n) => busyNode(url, `shop${n}`),
);

await measure(async () => {
  for (let round = 0; round < calls; round++) {
    await Promise.all(nodes.map((node) => node.work(6)));
    most = Math.max(most, await count());
  }
  return { calls, most };
});
