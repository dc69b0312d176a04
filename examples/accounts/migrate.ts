import { getMigrations } from "better-auth/db/migration";
import { auth } from "./auth.ts";

const { runMigrations } = await getMigrations(auth.options);
await runMigrations();
