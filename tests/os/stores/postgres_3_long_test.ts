/** The store and the broker with the package `postgres` 3.4. The checkout has version 4. */
// test: once
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { assertPassWith } from "../../support/other_version.ts";

const skip = without("postgres");

for (const folder of ["engines/postgres/store/", "engines/postgres/broker/"]) {
  test(
    `the tests in ${folder} pass with postgres 3.4`,
    { skip },
    () => assertPassWith("postgres", "3.4.9", [folder]),
  );
}
