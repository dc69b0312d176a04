import { Service } from "@muon/muon";
import { accountOf, allow, type Flow, Workflow } from "@muon/muon/os";
import * as z from "zod";
import { mailDue } from "./mail.ts";

const Reminder = z.object({ text: z.string().max(1_000), delay: z.int().min(0) });

@Service("reminders")
export class Reminders {
  @Workflow({
    input: Reminder,
    perAccount: true,
    interceptors: [allow("*")],
    http: { start: "PUT /reminders/:id", status: "GET /reminders/:id", cancel: "DELETE /reminders/:id" },
  })
  async remind({ text, delay }: z.infer<typeof Reminder>, flow: Flow) {
    await flow.sleep("wait", delay);
    await flow.step("mail", async (ctx) => {
      await ctx.publish(mailDue, { to: String(accountOf(ctx)!.claims.email), subject: "Reminder", text });
    });
  }
}
