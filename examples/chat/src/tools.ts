import type { Context } from "@muon/muon";
import { kv } from "@muon/muon/os";
import { tool } from "ai";
import * as z from "zod";

const Ticket = z.object({ title: z.string() });
const tickets = kv("chat.tickets", Ticket);

export const toolsOf = (ctx: Context) => ({
  createTicket: tool({
    description: "Creates a ticket for the team",
    inputSchema: Ticket,
    // A step can run twice. The id of an approved call stays the same, so a repeat creates no second ticket.
    execute: (ticket, { toolCallId }) => ctx.use(tickets).set(toolCallId, ticket).then(() => "created"),
  }),
});
