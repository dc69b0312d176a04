/**
 * Fills a table with articles of 300 bytes and three tags, and measures queries with `has`, or with `in`.
 *
 *   load.ts memory|sqlite|postgres|mariadb has|in
 */
import { join } from "node:path";
import process from "node:process";
import * as z from "zod";
import { connect, SILENT, system } from "../../mod.ts";
import { stores } from "../../os/kv/stores.ts";
import { type Db, table } from "../../os/mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { measure, settings } from "../load.ts";

const PAGE = 20;
/** Number of rows in a commit. */
const BATCH = 200;
/** How long each query is repeated: at least this many times, and this many ms. */
const REPEAT = { times: 3, ms: 300 } as const;

const [store, operator] = process.argv.slice(2) as [string, "has" | "in"];
const INDEX = [operator === "has" ? "tags[]" : "author", "created"] as const;
const { address, calls: rows, directory } = settings();
const kv = { memory: "memory:", sqlite: `sqlite:${join(directory, "kv.db")}` }[store] ??
  `${store}://${address}`;
const mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv } });
const Article = z.object({
  body: z.string(),
  author: z.string(),
  created: z.number(),
  tags: z.array(z.string()),
});
const articles = mesh.use(table("articles", Article, { index: INDEX }));

const db = await mesh.use(stores).of("").open() as Db;
for (let first = 0; first < rows; first += BATCH) {
  await db.commit(Array.from({ length: Math.min(BATCH, rows - first) }, (_, at) => {
    const created = first + at;
    const tags = ["all", `common${created % 10}`, `rare${created % Math.floor(rows / PAGE)}`];
    const author = `a${created % (rows / 2)}`;
    return {
      key: `articles/${created}`,
      value: utf8(JSON.stringify({ body: "word ".repeat(43), author, created, tags })),
    };
  }));
}
for (const field of INDEX) await db.index("articles", field);

if (operator === "in") await analyze();
await measure(operator === "has" ? timesOfTags : timesOfAuthors);

async function timesOfTags(): Promise<Record<string, number>> {
  return {
    rare: await medianTime(() => newest("rare0"), PAGE),
    common: await medianTime(() => newest("common0"), PAGE),
    count: await medianTime(
      () => articles.count({ where: { tags: { has: "common0" } } }),
      Math.ceil(rows / 10),
    ),
  };
}

/** Each author has two articles. */
async function timesOfAuthors(): Promise<Record<string, number>> {
  const byAuthors = (most: number) => {
    const length = Math.min(most, rows / 2);
    return { author: { in: Array.from({ length }, (_, n) => `a${n * Math.floor(rows / 2 / length)}`) } };
  };
  const [few, many] = [byAuthors(30), byAuthors(1_000)];
  const found = async (where: typeof few) => (await Array.fromAsync(articles.find({ where }))).length;
  return {
    few: await medianTime(() => found(few), 2 * few.author.in.length),
    many: await medianTime(() => found(many), 2 * many.author.in.length),
    count: await medianTime(() => articles.count({ where: many }), 2 * many.author.in.length),
  };
}

/** Gives the server the statistics that it has in production, with which it chooses other plans. */
async function analyze(): Promise<void> {
  if (store === "postgres") {
    const sql = (await import("postgres")).default(kv);
    await sql`ANALYZE muon_kv`.finally(() => sql.end());
  } else if (store === "mariadb") {
    const connection = await (await import("mysql2/promise")).createConnection(`mysql://${address}`);
    await connection.query("ANALYZE TABLE muon_kv").finally(() => connection.end());
  } else {
    const database = await (await system()).platform.openDatabase!(join(directory, "kv.db"));
    // The store may hold the lock of the file for its upkeep.
    await until(() => (database.exec("ANALYZE"), true), { despiteErrors: true });
    database.close();
  }
}

async function newest(has: string): Promise<number> {
  return (await Array.fromAsync(articles.find({ where: { tags: { has } }, order: "-created", limit: PAGE })))
    .length;
}

async function medianTime(query: () => Promise<number>, expected: number): Promise<number> {
  const times: number[] = [];
  for (
    const end = performance.now() + REPEAT.ms;
    times.length < REPEAT.times || performance.now() < end;
  ) {
    const began = performance.now();
    if (await query() !== expected) throw new Error("wrong result");
    times.push(performance.now() - began);
  }
  return times.sort((a, b) => a - b)[Math.floor(times.length / 2)]!;
}
