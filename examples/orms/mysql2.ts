/** An outbox on a pool of `mysql2`. End each transaction before you release its connection. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { createPool, type Pool } from "mysql2/promise";
import { orderPlaced } from "./topics.ts";

export const pool: Resource<Pool> = {
  name: "pool",
  open: ({ setting }) => createPool(setting("mysql")),
  close: (pool) => pool.end(),
};
export const events = outbox(pool);

export async function place(id: string, ctx: Context) {
  const tx = await ctx.use(pool).getConnection();
  try {
    await tx.beginTransaction();
    await tx.execute("INSERT INTO orders VALUES (?)", [id]);
    await ctx.use(events).publish(tx, orderPlaced, { id });
    await tx.commit();
  } catch (error) {
    await tx.rollback();
    throw error;
  } finally {
    tx.release();
  }
}
