/**
 * Reads or writes 1,000 entries in Redis, several at a time.
 *
 *   load.ts limit|muon get|set
 */
import process from "node:process";
import { Redis } from "ioredis";
import { load, loop, settings } from "../load.ts";
import { bucket, type Store } from "../buckets/store.ts";

const ENTRIES = 1_000;
const [how, work] = process.argv.slice(2);
const url = `redis://${settings().address}`;

const store = how === "muon" ? await bucket(url) : bare();
const set = async (n: number) => void await store.set(String(n % ENTRIES), { id: "42", cents: n });
await loop(set, ENTRIES, settings());
await load(
  work === "set" ? set : async (n) => {
    if ((await store.get(String(n % ENTRIES)))?.id !== "42") throw new Error("wrong value");
  },
);

function bare(): Store {
  const redis = new Redis(url, { enableAutoPipelining: true });
  return {
    get: async (key) => JSON.parse((await redis.get(key))!),
    set: (key, value) => redis.set(key, JSON.stringify(value)),
  };
}
