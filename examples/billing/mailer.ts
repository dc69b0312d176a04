import { type Context, Service, Subscribe } from "@muon/muon";
import type { Accounts } from "./accounts.ts";
import { mails } from "./schema.ts";
import { type Change, changed, db } from "./shared.ts";

/** A table stands for the mail provider. */
@Service("mailer", { uses: [db] })
export class Mailer {
  @Subscribe(changed, { queue: "mailer" })
  async send({ account, type }: Change, ctx: Context) {
    const to = await ctx.client<Accounts>("accounts").mailOf(account);
    await ctx.use(db).insert(mails).values({ id: ctx.eventId!, to, subject: type }).onConflictDoNothing();
  }
}
