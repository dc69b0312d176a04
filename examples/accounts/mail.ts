import { topic } from "@muon/muon";
import { contextOf } from "@muon/muon/web";
import { getContext } from "hono/context-storage";
import * as z from "zod";

export const Mail = z.object({ to: z.string(), subject: z.string(), text: z.string() });
export const mailDue = topic("mail.due", Mail);

/** Queues a mail from within a request of the site. */
export async function queueMail(to: string, subject: string, text: string) {
  await contextOf(getContext()).publish(mailDue, { to, subject, text });
}
