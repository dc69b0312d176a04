/**
 * Fills a table with articles of 300 bytes and three tags, and measures queries with `has`.
 *
 *   load.ts memory|sqlite|postgres|mariadb
 */
import { join } from "node:path";
import process from "node:process";
import * as z from "zod";
import { connect, SILENT } from "../../mod.ts";
import { stores } from "../../os/kv/stores.ts";
import { type Db, table } from "../../os/mod.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { measure, settings } from "../load.ts";

const PAGE = 20;
/** Number of rows in a commit. */
const BATCH = 200;
/** How long each query is repeated: at least this many times, and this many ms. */
const REPEAT = { times: 3, ms: 300 } as const;
const INDEX = ["tags[]", "created"] as const;

const store = process.argv[2]!;
const { address, calls: rows, directory } = settings();
const kv = { memory: "memory:", sqlite: `sqlite:${join(directory, "kv.db")}` }[store] ??
  `${store}://${address}`;
const mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv } });
const Article = z.object({ body: z.string(), created: z.number(), tags: z.array(z.string()) });
const articles = mesh.use(table("articles", Article, { index: INDEX }));

const db = await mesh.use(stores).of("").open() as Db;
for (let first = 0; first < rows; first += BATCH) {
  await db.commit(Array.from({ length: Math.min(BATCH, rows - first) }, (_, at) => {
    const created = first + at;
    const tags = ["all", `common${created % 10}`, `rare${created % Math.floor(rows / PAGE)}`];
    return {
      key: `articles/${created}`,
      value: utf8(JSON.stringify({ body: "word ".repeat(47), created, tags })),
    };
  }));
}
for (const field of INDEX) await db.index("articles", field);

await measure(async () => ({
  rare: await medianTime(() => newest("rare0"), PAGE),
  common: await medianTime(() => newest("common0"), PAGE),
  count: await medianTime(
    () => articles.count({ where: { tags: { has: "common0" } } }),
    Math.ceil(rows / 10),
  ),
}));

async function newest(has: string): Promise<number> {
  return (await Array.fromAsync(articles.find({ where: { tags: { has } }, order: "-created", limit: PAGE })))
    .length;
}

async function medianTime(query: () => Promise<number>, expected: number): Promise<number> {
  const times: number[] = [];
  for (
    const until = performance.now() + REPEAT.ms;
    times.length < REPEAT.times || performance.now() < until;
  ) {
    const began = performance.now();
    if (await query() !== expected) throw new Error("wrong result");
    times.push(performance.now() - began);
  }
  return times.sort((a, b) => a - b)[Math.floor(times.length / 2)]!;
}
