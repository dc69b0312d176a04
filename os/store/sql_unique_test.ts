/** Unique fields in SQLite and PostgreSQL. */
// test: once
// test: programs
import { release } from "../../tests/support/releases.ts";
import { testUniqueFields } from "../../tests/support/suites/unique_fields.ts";

const old = release("eefecb9");
for (const engine of ["sqlite", "postgres"] as const) testUniqueFields(engine, old);
