/**
 * The migrations of a project from `muon new --drizzle`. The first has the tables of the outbox. The second is what
 * `drizzle-kit generate` writes for the sample table, so the user can drop it, and keep the outbox.
 *
 * @module
 */

import { sqlOf } from "../commands/sql.ts";
import { jsonFileText, type ProjectFiles } from "../internal/project_sources.ts";

/** A date in the past, because drizzle-kit applies only migrations that are newer than the last applied one. */
const MIGRATION_CREATED_AT = Date.UTC(2026, 0, 1);

const CREATE_CUSTOMERS_SQL = `CREATE TABLE "customers" (
  "id" uuid PRIMARY KEY DEFAULT gen_random_uuid() NOT NULL,
  "email" text NOT NULL,
  "name" text NOT NULL,
  "credit" integer DEFAULT 0 NOT NULL,
  CONSTRAINT "customers_email_unique" UNIQUE("email")
)`;

const EMPTY_SNAPSHOT_ID = "0c1f6a52-7d3e-4b89-9a41-52e8c7d0b6f3";

const SCHEMA_SNAPSHOT = {
  id: "65971bad-5b0a-488b-acaa-81e705b9ecdd",
  prevId: EMPTY_SNAPSHOT_ID,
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
export async function firstMigrations(): Promise<ProjectFiles> {
  const outboxSql = await sqlOf("outbox", { dialect: "postgres", schema: undefined, namespace: undefined });
  const { version, dialect } = SCHEMA_SNAPSHOT;
  const entries = ["0000_outbox", "0001_customers"].map((tag, idx) => (
    { idx, version, when: MIGRATION_CREATED_AT + idx, tag, breakpoints: true }
  ));
  return {
    "migrations/0000_outbox.sql": `${outboxSql}\n`,
    "migrations/0001_customers.sql": `${CREATE_CUSTOMERS_SQL};\n`,
    "migrations/meta/0000_snapshot.json": jsonFileText({
      ...SCHEMA_SNAPSHOT,
      id: EMPTY_SNAPSHOT_ID,
      prevId: "00000000-0000-0000-0000-000000000000",
      tables: {},
    }),
    "migrations/meta/0001_snapshot.json": jsonFileText(SCHEMA_SNAPSHOT),
    "migrations/meta/_journal.json": jsonFileText({ version, dialect, entries }),
  };
}
