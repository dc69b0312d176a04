/**
 * Writers that save rows with events in PostgreSQL.
 *
 *   load.ts "two rows"|outbox|bucket
 */
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import postgres from "postgres";
import * as z from "zod";
import { createService, SILENT } from "../../mod.ts";
import { event, kv, outbox } from "../../os/mod.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { measure, settings } from "../load.ts";

const { address, calls, inflight } = settings();
/** Number of events over which a rate is measured. */
const WINDOW = Math.ceil(calls / 10);

// The program warms up in another database, so that the first rate is that of new tables and warm code.
await inNewDatabase("warm", (rateOf) => rateOf(WINDOW / 2));
await inNewDatabase("measured", (rateOf) =>
  measure(async () => {
    const first = await rateOf(WINDOW);
    await rateOf(calls - WINDOW);
    return { calls: calls + WINDOW, first, last: await rateOf(WINDOW) };
  }));

/** `work` gets a function that saves a number of rows, and returns their rate. */
async function inNewDatabase(
  name: string,
  work: (rateOf: (count: number) => Promise<number>) => Promise<unknown>,
): Promise<void> {
  await using admin = postgres(`postgres://postgres@${address}/postgres`);
  await admin`CREATE DATABASE ${admin(name)}`;
  const url = `postgres://postgres@${address}/${name}`;
  await using sql = postgres(url, { onnotice() {} });
  await sql.unsafe("CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE events (id int PRIMARY KEY)");
  const events = outbox({ name: "sql", open: () => sql, close() {} });
  const orders = kv("orders", z.number());
  let saved = 0;
  let arrived = 0;
  await using service = createService({ ...inMemory(), name, log: SILENT, settings: { kv: url } })
    .subscribe("order.placed", () => void arrived++, { everyNode: true });
  await service.start();

  const withOrder = (id: number, more: (tx: postgres.TransactionSql) => Promise<unknown>): Promise<void> =>
    sql.begin(async (tx) => {
      await tx`INSERT INTO orders VALUES (${id})`;
      await more(tx);
    });
  const ways: Readonly<Record<string, (id: number) => Promise<unknown>>> = {
    "two rows": (id) => withOrder(id, (tx) => tx`INSERT INTO events VALUES (${id})`).then(() => arrived++),
    outbox: (id) => withOrder(id, (tx) => service.use(events).publish(tx, "order.placed", id)),
    bucket: (id) => service.use(orders).set(String(id), id, { publish: event("order.placed", id) }),
  };
  const save = ways[process.argv[2]!]!;
  await save(saved++);
  await work(async (count) => {
    const began = performance.now();
    const end = saved + count;
    await Promise.all(Array.from({ length: inflight }, async () => {
      while (saved < end) await save(saved++);
    }));
    while (arrived < saved) await setTimeout(1);
    return count / (performance.now() - began) * 1_000;
  });
}
