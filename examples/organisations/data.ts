import { createHash } from "node:crypto";
import { kv, table } from "@muon/muon/os";
import * as z from "zod";

// Each key begins with the id of an organisation. That id is a UUID, so it cannot contain the slash.
export const Org = z.object({ org: z.uuid() });
export const Role = z.enum(["member", "admin"]);
export const Note = Org.extend({ text: z.string(), at: z.date() });

export const orgs = kv("teams.orgs", z.string());
export const members = table("teams.members", z.object({ user: z.string(), role: Role }), {
  index: ["user"],
});
export const apiKeys = kv("teams.keys", Role);
export const invitations = kv("teams.invitations", Role);
export const changes = kv("teams.changes", z.string());
export const notes = table("teams.notes", Note, { index: [["org", "at"]] });

/** The store has only the hashes of API keys and invitations. */
export const keyOf = (org: string, secret: string) =>
  `${org}/${createHash("sha256").update(secret).digest("hex")}`;
