/**
 * Reads or writes 1,000 entries on a server, several at a time.
 *
 *   load_server.ts <engine> limit|muon get|set
 */
import process from "node:process";
import { Redis } from "ioredis";
import { load, loop, settings } from "../load.ts";
import { bucket, type Store } from "./store.ts";

const ENTRIES = 1_000;
const [engine, how, work] = process.argv.slice(2);
const url = `${engine}://${settings().address}`;

/** Each engine's library alone. */
const BARE: Readonly<Record<string, () => Store>> = {
  redis() {
    const redis = new Redis(url, { enableAutoPipelining: true });
    return {
      get: async (key) => JSON.parse((await redis.get(key))!),
      set: (key, value) => redis.set(key, JSON.stringify(value)),
    };
  },
};

const store = how === "muon" ? await bucket(url) : BARE[engine!]!();
const set = async (n: number) => void await store.set(String(n % ENTRIES), { id: "42", cents: n });
await loop(set, ENTRIES, settings());
await load(
  work === "set" ? set : async (n) => {
    if ((await store.get(String(n % ENTRIES)))?.id !== "42") throw new Error("wrong value");
  },
);
