/** Unique fields in MySQL. */
// test: once
import { release } from "../../../../tests/support/releases.ts";
import { testUniqueFields } from "../../../../tests/support/unique_fields.ts";

testUniqueFields("mysql", release("eefecb9"));
