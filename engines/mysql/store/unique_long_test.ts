/** Unique fields in MariaDB and MySQL. */
// test: once
import { release } from "../../../tests/support/releases.ts";
import { testUniqueFields } from "../../../tests/support/suites/unique_fields.ts";

const old = release("eefecb9");
for (const engine of ["mariadb", "mysql"] as const) testUniqueFields(engine, old);
