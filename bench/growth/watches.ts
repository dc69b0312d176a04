/**
 * Writes one key of a bucket, while each of many other keys has a watch.
 *
 *   watches.ts <watches>
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { connect, SILENT } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { load, settings } from "../load.ts";

/** Writes that are closer together would share an announcement, in ms. */
const PAUSE = 60;

const mesh = await connect({
  ...inMemory(),
  log: SILENT,
  settings: { kv: `postgres://postgres@${settings().address}/postgres` },
});
const carts = mesh.use(kv("carts", z.number()));
await Promise.all(Array.from({ length: Number(process.argv[2]) }, async (_, n) => {
  const watch = carts.watch(`cart-${n}`)[Symbol.asyncIterator]();
  await watch.next();
  void watch.next();
}));

await load(async (n) => {
  await carts.set("cart-other", n);
  await sleep(PAUSE);
});
