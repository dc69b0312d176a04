import { type CallContext, commentAdded, loginRequired, userFollowed, userOf } from "@conduit/shared";
import { type Context, Method, Service, Subscribe } from "@muon/muon";
import { table } from "@muon/muon/os";
import * as z from "zod";

const Note = z.object({ user: z.string(), text: z.string(), at: z.number() });
const notes = table("notes", Note, { index: ["user"] });
const queue = { queue: "notifications", from: "first" } as const;

/** Tells users about new followers and comments. A service as small as this needs no layers. */
@Service("notifications", { uses: [notes] })
export class Notifications {
  @Method({ ...loginRequired, http: "GET /api/notifications", output: z.array(Note) })
  list(_: void, ctx: CallContext) {
    const rows = ctx.use(notes).find({ where: { user: userOf(ctx) }, order: "-at" });
    return Array.fromAsync(rows, (row) => row.value);
  }

  @Subscribe(userFollowed, queue)
  followed({ user }: { user: string; follower: string }, ctx: Context) {
    return notify(ctx, { user, text: "You have a new follower" });
  }

  @Subscribe(commentAdded, queue)
  commented({ slug, owner }: { slug: string; owner: string }, ctx: Context) {
    return notify(ctx, { user: owner, text: `A new comment on ${slug}` });
  }
}

/** The key is the id of the event, so an event that arrives twice leaves one note. */
async function notify(ctx: Context, note: { user: string; text: string }): Promise<void> {
  await ctx.use(notes).set(ctx.uniqueEventId!, { ...note, at: Date.now() });
}
