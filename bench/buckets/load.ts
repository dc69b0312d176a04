/**
 * Reads or writes 1,000 entries in turn, in its own process.
 *
 *   load.ts limit|muon|synced get|set|burst
 */
import { join } from "node:path";
import process from "node:process";
import { DatabaseSync } from "node:sqlite";
import { measure, settings } from "../load.ts";
import { meshOn, orders, type Store } from "./store.ts";

const ENTRIES = 1_000;
const BURST = 64;

const [how, work = "get"] = process.argv.slice(2);
const { calls, directory } = settings();
/** Another value each time: SQLite writes nothing if a row does not change. */
const valueOf = (n: number) => ({ id: "42", cents: n });
let written = 0;

const store = how === "limit"
  ? bare()
  : (await meshOn(`sqlite:${join(directory, "kv.db")}`, { syncs: how === "synced" })).use(orders);
for (let n = 0; n < ENTRIES; n++) await store.set(String(n), valueOf(n));
await run(Math.ceil(calls / 4));
await measure(async () => {
  await run(calls);
  return { calls };
});

async function run(times: number): Promise<void> {
  if (work === "burst") {
    for (let n = 0; n < times; n += BURST) {
      await Promise.all(
        Array.from({ length: BURST }, (_, i) => store.set(String((n + i) % ENTRIES), valueOf(written++))),
      );
    }
    return;
  }
  for (let n = 0; n < times; n++) {
    const key = String(n % ENTRIES);
    if (work === "set") await store.set(key, valueOf(written++));
    else if ((await store.get(key) as ReturnType<typeof valueOf>).id !== "42") throw new Error("wrong value");
  }
}

function bare(): Store {
  const database = new DatabaseSync(join(directory, "bare.db"));
  database.exec("PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL");
  database.exec("CREATE TABLE kv(key TEXT PRIMARY KEY, value TEXT)");
  const get = database.prepare("SELECT value FROM kv WHERE key=?");
  const set = database.prepare(
    "INSERT INTO kv VALUES(?,?) ON CONFLICT(key) DO UPDATE SET value=excluded.value",
  );
  return {
    get: (key) => JSON.parse(String(get.get(key)!.value)),
    set: (key, value) => set.run(key, JSON.stringify(value)),
  };
}
