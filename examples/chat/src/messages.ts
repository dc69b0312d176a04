import { type Context, MuonError } from "@muon/muon";
import { accountOf, kv } from "@muon/muon/os";
import type { UIMessage } from "ai";
import * as z from "zod";
import type { Post } from "./inputs.ts";

const Message = z.object({
  author: z.string(),
  content: z.custom<UIMessage>(),
  state: z.enum(["writing", "complete", "incomplete"]),
  reason: z.string().optional(),
  attempt: z.string().optional(),
});
export type Message = z.infer<typeof Message>;
export const messages = kv("chat.messages", Message);
export const messageIds = kv("chat.message-ids", z.string());

/** Stores a user's message, and returns its id. A draft that is sent again keeps its first id. */
export async function post(ctx: Context, { room, author, draft, text }: z.infer<typeof Post>) {
  // Another tab may have replaced the cookie since the page has shown its user.
  if (author !== accountOf(ctx)!.id) throw new MuonError("unauthenticated", "Another user has logged in");
  const idOf = (first?: string) => first ?? `${Date.now()}-${crypto.randomUUID()}`;
  const id = (await ctx.use(messageIds).update(`${draft}/${author}`, idOf, { ttl: 7 * 86_400_000 }))!;
  const content: UIMessage = { id, role: "user", parts: [{ type: "text", text }] };
  await ctx.use(messages).set(`${room}/${id}`, { author, content, state: "complete" });
  return id;
}
