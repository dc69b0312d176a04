/**
 * The first migration of a project from `muon new --drizzle`. Its files are those that `drizzle-kit generate` writes for the
 * project's schema, with the tables of the outbox added. So the next migration has only the user's changes.
 *
 * @module
 */

import { createOutboxTablesSql } from "../../../os/outbox/sql/tables.ts";
import { jsonFileText, type ProjectFiles } from "../project_sources.ts";

const MIGRATION_TAG = "0000_first";
/** A date in the past, because drizzle-kit applies only migrations that are newer than the last applied one. */
const MIGRATION_CREATED_AT = Date.UTC(2026, 0, 1);

const CREATE_CUSTOMERS_SQL = `CREATE TABLE "customers" (
  "id" uuid PRIMARY KEY DEFAULT gen_random_uuid() NOT NULL,
  "email" text NOT NULL,
  "name" text NOT NULL,
  "credit" integer DEFAULT 0 NOT NULL,
  CONSTRAINT "customers_email_unique" UNIQUE("email")
)`;

const SCHEMA_SNAPSHOT = {
  id: "65971bad-5b0a-488b-acaa-81e705b9ecdd",
  prevId: "00000000-0000-0000-0000-000000000000",
  version: "7",
  dialect: "postgresql",
  tables: {
    "public.customers": {
      name: "customers",
      schema: "",
      columns: {
        id: { name: "id", type: "uuid", primaryKey: true, notNull: true, default: "gen_random_uuid()" },
        email: { name: "email", type: "text", primaryKey: false, notNull: true },
        name: { name: "name", type: "text", primaryKey: false, notNull: true },
        credit: { name: "credit", type: "integer", primaryKey: false, notNull: true, default: 0 },
      },
      indexes: {},
      foreignKeys: {},
      compositePrimaryKeys: {},
      uniqueConstraints: {
        customers_email_unique: {
          name: "customers_email_unique",
          nullsNotDistinct: false,
          columns: ["email"],
        },
      },
      policies: {},
      checkConstraints: {},
      isRLSEnabled: false,
    },
  },
  enums: {},
  schemas: {},
  sequences: {},
  roles: {},
  policies: {},
  views: {},
  _meta: { columns: {}, schemas: {}, tables: {} },
};

/** Returns the files of the folder `migrations`. */
export function firstMigration(): ProjectFiles {
  const statements = [
    CREATE_CUSTOMERS_SQL,
    "CREATE SCHEMA IF NOT EXISTS muon",
    ...createOutboxTablesSql("postgres").map((sql) =>
      sql.replace(/(?<=TABLE IF NOT EXISTS | ON )muon_/, "muon.muon_")
    ),
  ].map((statement) => `${statement};\n`);
  const journalEntry = {
    idx: 0,
    version: SCHEMA_SNAPSHOT.version,
    when: MIGRATION_CREATED_AT,
    tag: MIGRATION_TAG,
    breakpoints: true,
  };
  return {
    [`migrations/${MIGRATION_TAG}.sql`]: statements.join("--> statement-breakpoint\n"),
    "migrations/meta/0000_snapshot.json": jsonFileText(SCHEMA_SNAPSHOT),
    "migrations/meta/_journal.json": jsonFileText({
      version: SCHEMA_SNAPSHOT.version,
      dialect: SCHEMA_SNAPSHOT.dialect,
      entries: [journalEntry],
    }),
  };
}
