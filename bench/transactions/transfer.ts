/**
 * Moves money between accounts: reads two rows, and writes both or none.
 *
 *   transfer.ts sqlite|postgres|redis limit|muon
 */
import { join } from "node:path";
import process from "node:process";
import { DatabaseSync } from "node:sqlite";
import { Redis } from "ioredis";
import postgres from "postgres";
import { transaction } from "../../os/mod.ts";
import { meshOn, Order, orders } from "../buckets/store.ts";
import { load, settings } from "../load.ts";

type Transfer = (keys: readonly [from: string, to: string]) => unknown;

const [engine, how] = process.argv.slice(2);
const { address, directory, inflight } = settings();
const url = engine === "sqlite" ? `sqlite:${join(directory, "kv.db")}` : `${engine}://${address}`;
const EMPTY = { id: "42", cents: 0 };

const moved = (side: number, old: typeof EMPTY = EMPTY): typeof EMPTY => ({
  ...old,
  cents: old.cents + (side ? 1 : -1),
});
const movedJson = (side: number, json: unknown): string =>
  JSON.stringify(Order.parse(moved(side, json ? Order.parse(JSON.parse(String(json))) : undefined)));

const CLIENTS: Readonly<Record<string, () => Transfer | Promise<Transfer>>> = {
  async muon() {
    const mesh = await meshOn(url);
    return (keys) =>
      transaction(
        mesh,
        (tx) => Promise.all(keys.map((key, side) => tx.use(orders).update(key, (old) => moved(side, old)))),
      );
  },
  sqlite() {
    const database = new DatabaseSync(join(directory, "bare.db"));
    database.exec(
      "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; CREATE TABLE kv(key TEXT PRIMARY KEY, value TEXT)",
    );
    const [begin, commit] = [database.prepare("BEGIN IMMEDIATE"), database.prepare("COMMIT")];
    const get = database.prepare("SELECT value FROM kv WHERE key=?");
    const set = database.prepare(
      "INSERT INTO kv VALUES(?,?) ON CONFLICT(key) DO UPDATE SET value=excluded.value",
    );
    return (keys) => {
      begin.run();
      for (const [side, key] of keys.entries()) set.run(key, movedJson(side, get.get(key)?.value));
      commit.run();
    };
  },
  async postgres() {
    const sql = postgres(url, { max: inflight });
    await sql`CREATE TABLE kv(key text PRIMARY KEY, value text)`;
    await sql`INSERT INTO kv SELECT generate_series(0, 999)`;
    return (keys) =>
      sql.begin((tx) =>
        Promise.all(keys.map(async (key, side) => {
          const [row] = await tx`SELECT value FROM kv WHERE key = ${key} FOR UPDATE`;
          await tx`UPDATE kv SET value = ${movedJson(side, row!.value)} WHERE key = ${key}`;
        }))
      );
  },
  redis() {
    // `WATCH` belongs to a connection.
    const idle = Array.from({ length: inflight }, () => new Redis(url, { enableAutoPipelining: true }));
    return async ([from, to]) => {
      const redis = idle.pop()!;
      for (;;) {
        const [, [a, b]] = await Promise.all([redis.watch(from, to), redis.mget(from, to)]);
        if (await redis.multi().mset(from, movedJson(0, a), to, movedJson(1, b)).exec()) break;
      }
      idle.push(redis);
    };
  },
};

const transfer = await CLIENTS[how === "muon" ? how : engine!]!();
await load(async (n) => void await transfer([`${n % 500}`, `${500 + n * 7 % 500}`]));
