/** An outbox on a pool of `pg`. Do not use `tx` after `release`: it then belongs to the next caller. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import pg from "pg";
import { orderPlaced } from "./topics.ts";

export const pool: Resource<pg.Pool> = {
  name: "pool",
  // Without the timeout, a query waits many minutes for a connection that has fallen silent.
  // Without the two listeners, pg ends the process when it loses a connection.
  open: ({ setting, log }) =>
    new pg.Pool({ connectionString: setting("sql"), query_timeout: 30_000 })
      .on("error", () => {})
      .on("connect", (client) => client.on("error", (error) => log.warn("a connection was lost", { error }))),
  close: (pool) => pool.end(),
};
export const events = outbox(pool);

export async function place(id: string, ctx: Context) {
  const tx = await ctx.use(pool).connect();
  try {
    await tx.query("BEGIN");
    await tx.query("INSERT INTO orders VALUES ($1)", [id]);
    await ctx.use(events).publish(tx, orderPlaced, { id });
    await tx.query("COMMIT");
  } catch (error) {
    await tx.query("ROLLBACK");
    throw error;
  } finally {
    tx.release();
  }
}
