/** Asks another process for a change, and waits until this one uses it. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect, SILENT } from "../../mod.ts";
import { auth, config } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { cpu, loop, measure, percentiles, settings } from "../load.ts";
import type { Writer } from "./server.ts";

const { address, calls, directory } = settings();
const kv = `sqlite:${join(directory, "kv.db")}`;
const mesh = await connect({ ...inMemory(), transport: "ws", log: SILENT, settings: { kv } });
const writer = mesh.client<Writer>("writer", { address });
const bench = config("bench", z.object({ n: z.number().default(-1) }));

async function p99(change: keyof Writer, read: () => Promise<number | undefined>): Promise<number> {
  await read();
  const latencies = new Float64Array(calls);
  await loop(
    async (n) => {
      await writer[change](n);
      while (await read() !== n) await sleep(1);
    },
    calls,
    { inflight: 1, latencies },
  );
  return percentiles(latencies).p99;
}

await measure(async () => {
  const setting = await p99("setting", async () => (await mesh.use(bench).get()).n);
  const rule = await p99(
    "rule",
    async () => (await mesh.use(auth).decide(undefined, { service: "a", endpoint: "A.B" }))?.priority,
  );
  const reads = calls * 2_000;
  const before = cpu();
  for (let n = 0; n < reads; n++) await mesh.use(bench).get();
  return { setting, rule, get: (cpu() - before) / reads };
});
