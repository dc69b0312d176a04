/**
 * An outbox on Knex, as an example of any other library for PostgreSQL. `run` executes one statement on a transaction or
 * on the database, and returns the rows. All values are strings, and `$1`, `$2` and so on each occur once, in order.
 */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import knex, { type Knex } from "knex";
import { orderPlaced } from "./topics.ts";

const db: Resource<Knex> = {
  name: "db",
  open: ({ setting }) => knex({ client: "pg", connection: setting("sql") }),
  close: (db) => db.destroy(),
};
export const events = outbox(db, {
  run: async (on: Knex, sql, values) => (await on.raw(sql.replace(/\$\d+/g, "?"), values)).rows,
});

export async function place(id: string, ctx: Context) {
  await ctx.use(db).transaction(async (tx) => {
    await tx("orders").insert({ id });
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
