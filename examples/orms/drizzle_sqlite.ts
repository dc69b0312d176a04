/** An outbox on Drizzle and SQLite. Drizzle commits at the first `await`, so the transaction is synchronous. */
import { Database } from "bun:sqlite";
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { drizzle } from "drizzle-orm/bun-sqlite";
import { sqliteTable, text } from "drizzle-orm/sqlite-core";
import { orderPlaced } from "./topics.ts";

const orders = sqliteTable("orders", { id: text().primaryKey() });
const db: Resource<ReturnType<typeof drizzle>> = {
  name: "db",
  open({ setting }) {
    const client = new Database(setting("file"));
    client.run("PRAGMA busy_timeout = 5000");
    return drizzle({ client });
  },
  close: (db) => db.$client.close(),
};
export const events = outbox(db);

export function place(id: string, ctx: Context) {
  ctx.use(db).transaction((tx) => {
    tx.insert(orders).values({ id }).run();
    ctx.use(events).publish(tx, orderPlaced, { id });
  }, { behavior: "immediate" });
}
