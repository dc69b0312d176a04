/**
 * Reads pages from the middle of a bucket in a remote Deno KV.
 *
 *   page.ts <entries> limit|muon
 */
import assert from "node:assert/strict";
import process from "node:process";
import * as z from "zod";
import { connect, SILENT, system } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import type { FullDenoKv } from "../../runtime/base/system/kv_store.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { DENOKV_TOKEN } from "../../tools/servers/denokv.ts";
import { load, settings } from "../load.ts";

process.env.DENO_KV_ACCESS_TOKEN = DENOKV_TOKEN;
const url = `http://${settings().address}`;
const size = Number(process.argv[2]);
const keyOf = (n: number): string => String(100_000 + n);
const mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: `deno:${url}` } });
const orders = mesh.use(kv("orders", z.object({ customer: z.string(), cents: z.number() })));
for (let first = 0; first < size; first += 800) {
  await Promise.all(
    Array.from({ length: 800 }, (_, n) => orders.set(keyOf(first + n), { customer: "Ada", cents: n })),
  );
}
const client = await (await system()).platform.openDenoKv!(url) as FullDenoKv;

await load(async (n) => {
  const after = keyOf(size / 2 + n);
  const entries = process.argv[3] === "muon"
    ? orders.list({ after })
    : client.list({ start: ["muon.kv", "orders", `orders/${after}`], end: ["muon.kv", "orders", "orders0"] });
  let count = 0;
  for await (const _ of entries) if (++count === 100) break;
  assert.equal(count, 100);
});
