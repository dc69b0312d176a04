/** An outbox on Kysely and PostgreSQL. On MySQL and SQLite, write `outbox(pool, { orm: db })`. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import { orderPlaced } from "./topics.ts";

const db: Resource<Kysely<{ orders: { id: string } }>> = {
  name: "db",
  open({ setting, log }) {
    // The timeout and the listeners have the same reasons as with plain pg.
    const pool = new pg.Pool({ connectionString: setting("sql"), query_timeout: 30_000 })
      .on("error", () => {})
      .on("connect", (client) => client.on("error", (error) => log.warn("a connection was lost", { error })));
    return new Kysely({ dialect: new PostgresDialect({ pool }) });
  },
  ready: (db) => sql`SELECT 1`.execute(db),
  close: (db) => db.destroy(),
};
export const events = outbox(db);

export async function place(id: string, ctx: Context) {
  await ctx.use(db).transaction().execute(async (tx) => {
    await tx.insertInto("orders").values({ id }).execute();
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
