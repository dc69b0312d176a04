import { type Context, Method, Service } from "@muon/muon";
import { accountOf, allow, kv, workflows } from "@muon/muon/os";
import * as z from "zod";
import type { Reminders } from "./reminders.ts";

const Note = z.object({ text: z.string().min(1).max(1_000), remindIn: z.int().min(0).optional() });
const Owner = z.object({ owner: z.string() });
const Texts = z.array(z.string());
const notes = kv("notes", z.string());

@Service("notes", {
  uses: [notes],
  forward: ["authorization"],
  passOn: ["unauthenticated", "permission_denied"],
})
export class Notes {
  @Method({ input: Note, output: z.string(), http: "POST /notes", interceptors: [allow("*")] })
  async add({ text, remindIn }: z.infer<typeof Note>, ctx: Context) {
    const id = crypto.randomUUID();
    await ctx.use(notes).set(`${accountOf(ctx)!.id}/${id}`, text);
    if (remindIn !== undefined) {
      await workflows<Reminders>(ctx, "reminders").remind(id).start({ text, delay: remindIn });
    }
    return id;
  }

  @Method({ output: Texts, http: "GET /notes", interceptors: [allow("*")] })
  mine(_: void, ctx: Context) {
    return this.of({ owner: accountOf(ctx)!.id }, ctx);
  }

  @Method({
    input: Owner,
    output: Texts,
    http: "GET /users/:owner/notes",
    interceptors: [allow("notes:read-all")],
  })
  of({ owner }: z.infer<typeof Owner>, ctx: Context) {
    return Array.fromAsync(ctx.use(notes).list({ prefix: `${owner}/` }), ({ value }) => value);
  }

  @Method({ input: Owner, http: "DELETE /users/:owner/notes", interceptors: [allow("notes:delete-all")] })
  async clear({ owner }: z.infer<typeof Owner>, ctx: Context) {
    for await (const { key } of ctx.use(notes).list({ prefix: `${owner}/` })) {
      await ctx.use(notes).delete(key);
    }
  }
}
