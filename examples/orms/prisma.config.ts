/** Keeps `prisma db push` of Prisma 7 from dropping muon's tables in MySQL. */
import { defineConfig } from "prisma/config";

export default defineConfig({
  schema: "schema.prisma",
  experimental: { externalTables: true },
  tables: { external: ["muon_outbox", "muon_outbox_locks", "muon_handled"] },
});
