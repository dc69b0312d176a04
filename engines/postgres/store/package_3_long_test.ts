/** Version 3 of the package `postgres`. */
// test: once
import { createRequire } from "node:module";
import { join } from "node:path";
import { fromNpm } from "../../../tools/servers/install.ts";
import { testSlowSearches } from "../test_support/slow_searches.ts";

testSlowSearches(() =>
  createRequire(import.meta.url)(join(fromNpm("postgres@3.4.11"), "postgres/cjs/src/index.js"))
);
