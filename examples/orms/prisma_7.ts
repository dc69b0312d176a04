/** An outbox on Prisma 6 or 7. Pass a function to `$transaction`: an array of queries cannot include an event. */
import type { Context, Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "./generated/client.ts";
import { orderPlaced } from "./topics.ts";

const db: Resource<PrismaClient> = {
  name: "db",
  open: ({ setting }) => new PrismaClient({ adapter: new PrismaPg({ connectionString: setting("sql") }) }),
  close: (db) => db.$disconnect(),
};
export const events = outbox(db);

export async function place(id: string, ctx: Context) {
  await ctx.use(db).$transaction(async (tx) => {
    await tx.order.create({ data: { id } });
    await ctx.use(events).publish(tx, orderPlaced, { id });
  });
}
