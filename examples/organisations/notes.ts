import { randomUUID } from "node:crypto";
import { type Context, type Input, Method, Service } from "@muon/muon";
import { transaction } from "@muon/muon/os";
import { changes, Note, notes, Org } from "./data.ts";
import { role } from "./guard.ts";

const NewNote = Note.omit({ at: true });

@Service("notes", { uses: [notes], interceptors: role("member") })
export class Notes {
  @Method({ input: NewNote, http: "POST /orgs/:org/notes" })
  add(note: Input<typeof NewNote>, ctx: Context) {
    const id = randomUUID();
    return transaction(ctx, async (tx) => {
      await tx.use(notes).set(`${note.org}/${id}`, { ...note, at: new Date() });
      await tx.use(changes).set(`${note.org}/notes`, id);
    });
  }

  @Method({ input: Org, output: Note.array(), http: "GET /orgs/:org/notes" })
  newest({ org }: Input<typeof Org>, ctx: Context) {
    const rows = ctx.use(notes).find({ where: { org }, order: "-at", limit: 20 });
    return Array.fromAsync(rows, (row) => row.value);
  }

  @Method({ input: Org, output: Note.array(), endless: true, http: "GET /orgs/:org/live" })
  async *live(input: Input<typeof Org>, ctx: Context) {
    // Watch one key, because a watch of a prefix would first load all notes.
    for await (const _ of ctx.use(changes).watch(`${input.org}/notes`)) yield await this.newest(input, ctx);
  }
}
