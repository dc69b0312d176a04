import process from "node:process";
import { run } from "@muon/muon";
import { Mailer } from "./mailer.ts";
import { Notes } from "./notes.ts";
import { Reminders } from "./reminders.ts";
import tokens from "./tokens.ts";

const service = { notes: Notes, reminders: Reminders, mailer: Mailer }[process.env.SERVICE ?? ""];
if (service === undefined) throw new Error("Set SERVICE to notes, reminders or mailer");

await run(service, { plugins: [tokens], settings: { auth: "better-auth:" } });
