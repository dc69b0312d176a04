import { type Context, Method, Service } from "@muon/muon";
import { accountOf, allow } from "@muon/muon/os";
import { sql } from "drizzle-orm";
import { type Database, db } from "../db.ts";
import { Invoice, invoices } from "../schema.ts";

/** Runs a transaction that sees and changes only the rows of the caller. */
function asTenant<T>(ctx: Context, work: (tx: Database) => Promise<T>) {
  return ctx.use(db).transaction(async (tx) => {
    await tx.execute(sql`SET LOCAL ROLE shop_tenant`);
    await tx.execute(sql`SELECT set_config('shop.tenant', ${accountOf(ctx)!.id}, true)`);
    return await work(tx);
  });
}

@Service("portal", { uses: [db], interceptors: [allow("*")] })
export class Portal {
  @Method({ output: Invoice.array(), readOnly: true })
  invoices(_: void, ctx: Context) {
    return asTenant(ctx, (tx) => tx.select().from(invoices));
  }
}
