import { Service, Subscribe } from "@muon/muon";
import type * as z from "zod";
import { type Mail, mailDue } from "./mail.ts";

@Service("mailer")
export class Mailer {
  /** The terminal stands for the mail provider. */
  @Subscribe(mailDue, { queue: "mailer" })
  send({ to, subject, text }: z.infer<typeof Mail>) {
    console.log(`Mail to ${to}: ${subject}: ${text}`);
  }
}
