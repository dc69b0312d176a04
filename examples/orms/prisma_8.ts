/** An outbox on Prisma 8. `contract` is the contract of your own project. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import postgres, { type PostgresClient } from "@prisma/orm-postgres/runtime";
import { contract } from "./contract.ts";
import { orderPlaced } from "./topics.ts";

const db: Resource<PostgresClient<typeof contract>> = {
  name: "db",
  open: ({ setting }) => postgres({ contract, url: setting("sql") }),
};
export const events = outbox(db);

export async function place(id: string, ctx: Context) {
  await ctx.use(db).transaction(async (tx) => {
    await tx.orm.public.Order.create({ id });
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
