import type { Context } from "@muon/muon";
import { accountOf, kv } from "@muon/muon/os";
import type { UIMessage } from "ai";
import * as z from "zod";

// A room's name has no slash, so that the prefix of a room covers no other room.
export const Room = z.object({ room: z.string().regex(/^[\w-]{1,40}$/) });
export const Post = Room.extend({ text: z.string().min(1).max(4000) });
export const Message = z.object({
  author: z.string(),
  content: z.custom<UIMessage>(),
  state: z.enum(["writing", "complete", "incomplete"]),
  stream: z.string().optional(),
});
export const messages = kv("chat.messages", Message);

export async function post(ctx: Context, { room, text }: z.infer<typeof Post>) {
  const id = `${Date.now()}-${crypto.randomUUID()}`;
  const content: UIMessage = { id, role: "user", parts: [{ type: "text", text }] };
  await ctx.use(messages).set(`${room}/${id}`, { author: accountOf(ctx)!.id, content, state: "complete" });
  return id;
}
