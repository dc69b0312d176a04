// Makes the first admin, who then gives roles through Better Auth's routes.
import process from "node:process";
import { auth } from "./auth.ts";

const { internalAdapter } = await auth.$context;
const { user } = await internalAdapter.findUserByEmail(process.argv[2] ?? "") ?? {};
if (!user?.emailVerified) throw new Error("Name the address of an account that is confirmed");
await internalAdapter.updateUser(user.id, { role: "admin" });
