/** The steps that rename a unique field while services run. Finish each deployment before the next step. */
import { connect } from "@muon/muon";
import { duplicateField, rewrite, table } from "@muon/muon/os";
import { inMemory } from "@muon/muon/testing";
import * as z from "zod";

await using mesh = await connect({ ...inMemory(), logLevel: "warn" });
const Old = z.object({ mail: z.string() });
await mesh.use(table("users", Old, { unique: ["mail"] })).set("1", { mail: "ann@example.com" });

// 1. Deploy a version that writes both fields, and still reads and searches by `mail`.
const both = (address: string) => ({ mail: address, email: address });
const v2 = mesh.use(
  table("users", Old.extend({ email: z.string().optional() }), { unique: ["mail", "email"] }),
);
await v2.set("2", both("bob@example.com"));

// 2. Fill the new field.
await rewrite(v2, (row) => ({ ...row, email: row.mail }));

// 3. Deploy a version that reads and searches by `email`, and still writes both fields.
// `muon check` needs `--accept users` now, because it cannot know of the rewrite.
const v3 = mesh.use(table("users", z.object({ email: z.string() }), { unique: ["email"] }));
console.log(await v3.count({ where: { email: "ann@example.com" } }));

// 4. Run `muon store drop_unique users mail`, and deploy a version that writes only `email`.
console.log(await v3.set("3", { email: "ann@example.com" }).catch(duplicateField));

// 5. Remove the old field.
const { replaced } = await rewrite(v3, ({ mail: _, ...row }) => row);
console.log(JSON.stringify(replaced));
