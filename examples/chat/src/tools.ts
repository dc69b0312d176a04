import type { Context } from "@muon/muon";
import { kv } from "@muon/muon/os";
import { isToolUIPart, tool, type UIMessage } from "ai";
import * as z from "zod";

const Ticket = z.object({ title: z.string() });
const tickets = kv("chat.tickets", Ticket.or(z.literal("stopped")));

export const toolsOf = (ctx: Context) => ({
  createTicket: tool({
    description: "Creates a ticket for the team",
    inputSchema: Ticket,
    // A step can run twice. The id of an approved call stays the same, so a repeat creates no second ticket.
    async execute(ticket, { toolCallId }) {
      const stored = await ctx.use(tickets).update(toolCallId, (first) => first ?? ticket);
      return stored === "stopped" ? stored : "created";
    },
  }),
});

/** Settles an approved call in a stopped answer: the tool has either run, or can no longer run. */
export async function withOutcome(ctx: Context, part: UIMessage["parts"][number]): Promise<typeof part> {
  if (!isToolUIPart(part) || part.state !== "approval-responded" || !part.approval.approved) return part;
  const stored = await ctx.use(tickets).update(part.toolCallId, (first) => first ?? "stopped");
  const output = stored === "stopped" ? stored : "created";
  return { ...part, state: "output-available", output, approval: { ...part.approval, approved: true } };
}
