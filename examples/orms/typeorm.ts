/** An outbox on TypeORM. It also takes a `QueryRunner` after `startTransaction`. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { DataSource, EntitySchema } from "typeorm";
import { orderPlaced } from "./topics.ts";

const Order = new EntitySchema<{ id: string }>({
  name: "orders",
  columns: { id: { type: "text", primary: true } },
});
const db: Resource<Promise<DataSource>> = {
  name: "db",
  open: ({ setting }) =>
    new DataSource({ type: "postgres", url: setting("sql"), entities: [Order] }).initialize(),
  close: (db) => db.destroy(),
};
export const events = outbox(db);

export async function place(id: string, ctx: Context) {
  const source = await ctx.use(db);
  await source.transaction(async (tx) => {
    await tx.insert(Order, { id });
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
