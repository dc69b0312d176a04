/** An outbox on `postgres` 4. Without `query_timeout`, a statement waits for minutes on a silent connection. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import postgres from "postgres";
import { orderPlaced } from "./topics.ts";

export const sql: Resource<postgres.Sql> = {
  name: "sql",
  open: ({ setting }) => postgres(setting("sql"), { backoff: () => 0.5, query_timeout: 10 }),
  close: (sql) => sql.end(),
};
export const events = outbox(sql);

export async function place(id: string, ctx: Context) {
  await ctx.use(sql).begin(async (tx) => {
    await tx`INSERT INTO orders VALUES (${id})`;
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
