/** Unique fields in the databases that Debian has. */
// test: once
import { release } from "../../tests/support/releases.ts";
import { testUniqueFields } from "../../tests/support/unique_fields.ts";

const old = release("eefecb9");
for (const engine of ["sqlite", "postgres", "mariadb"] as const) testUniqueFields(engine, old);
