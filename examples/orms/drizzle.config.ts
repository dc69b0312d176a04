/** Keeps `drizzle-kit push` from dropping muon's tables in MySQL and SQLite. */
import process from "node:process";
import { defineConfig } from "drizzle-kit";

export default defineConfig({
  dialect: "mysql",
  schema: "./db/schema.ts",
  dbCredentials: { url: process.env.MUON_MYSQL! },
  tablesFilter: ["!muon_*"],
});
