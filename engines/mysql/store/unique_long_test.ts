/** Unique fields in MariaDB and MySQL. */
// test: once
import { testUniqueFields } from "../../../tests/support/suites/unique_fields.ts";

for (const engine of ["mariadb", "mysql"] as const) testUniqueFields(engine);
