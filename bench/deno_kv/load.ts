/**
 * Bursts of writes to a Deno KV whose requests are delayed. It is in memory, so that no disk slows the bare client's
 * many commits.
 *
 *   load.ts limit|muon
 */
import assert from "node:assert/strict";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { connect, SILENT, system } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import type { FullDenoKv } from "../../runtime/base/system/kv_store.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { measure, settings } from "../load.ts";

/** The delay of each request, in ms. */
const DELAY = 20;

interface Numbers {
  get(key: string): Promise<number | undefined>;
  set(key: string, value: number): Promise<unknown>;
}

const { calls, inflight } = settings();
const machine = await system();
const client = distant(await machine.platform.openDenoKv!(":memory:") as FullDenoKv);
const numbers = process.argv[2] === "muon" ? await bucket() : bare();
const keys = Array.from({ length: inflight }, (_, n) => `key${n}`);
const bursts = Math.ceil(calls / inflight);

await burst(-1);
assert.deepEqual(await Promise.all(keys.map((key) => numbers.get(key))), keys.map(() => -1));
await measure(async () => {
  for (let n = 0; n < bursts; n++) await burst(n);
  return { calls: bursts * inflight, bursts };
});

async function burst(value: number): Promise<void> {
  await Promise.all(keys.map((key) => numbers.set(key, value)));
}

function bare(): Numbers {
  return {
    get: async (key) => Number(text((await client.get(["numbers", key])).value as Uint8Array)),
    set: (key, value) => client.set(["numbers", key], utf8(String(value))),
  };
}

async function bucket(): Promise<Numbers> {
  const platform = { ...machine.platform, openDenoKv: () => Promise.resolve(client) };
  const mesh = await connect({
    ...inMemory(),
    system: { ...machine, platform },
    log: SILENT,
    settings: { kv: "deno:" },
  });
  return mesh.use(kv("numbers", z.number()));
}

function distant(near: FullDenoKv): FullDenoKv {
  const later = <T>(request: () => Promise<T>): Promise<T> => sleep(DELAY).then(request);
  return {
    get: (key) => later(() => near.get(key)),
    getMany: (keys) => later(() => near.getMany(keys)),
    set: (key, value) => later(() => near.set(key, value)),
    delete: (key) => later(() => near.delete(key)),
    async *list(selector) {
      yield* await later(() => Array.fromAsync(near.list(selector)));
    },
    atomic() {
      const atomic = near.atomic!();
      const commit = atomic.commit.bind(atomic);
      return Object.assign(atomic, { commit: () => later(commit) });
    },
    close: () => near.close(),
  };
}
