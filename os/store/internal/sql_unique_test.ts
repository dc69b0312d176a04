/** Unique fields in SQLite and PostgreSQL. */
// test: once
// test: programs
import { testUniqueFields } from "../../../tests/support/suites/unique_fields.ts";

for (const engine of ["sqlite", "postgres"] as const) testUniqueFields(engine);
