/** An outbox on `node:sqlite`. All handlers share the connection, so await nothing between `BEGIN` and `COMMIT`. */
import { DatabaseSync } from "node:sqlite";
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { orderPlaced } from "./topics.ts";

const database: Resource<DatabaseSync> = {
  name: "database",
  open: ({ setting }) => new DatabaseSync(setting("file"), { timeout: 5_000 }),
  close: (sql) => sql.close(),
};
export const events = outbox(database);

export function place(id: string, ctx: Context) {
  const sql = ctx.use(database);
  sql.exec("BEGIN IMMEDIATE");
  try {
    sql.prepare("INSERT INTO orders VALUES (?)").run(id);
    ctx.use(events).publish(sql, orderPlaced, { id });
    sql.exec("COMMIT");
  } catch (error) {
    sql.exec("ROLLBACK");
    throw error;
  }
}
