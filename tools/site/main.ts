/**
 * Builds the site of the manual into `tools/site/dist/`.
 *
 * ```
 * deno task site [--base=/muon/] [--serve]
 * ```
 *
 * @module
 */

import { relative } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { buildSite, OUTPUT } from "./build.ts";
import { serve } from "./serve.ts";

try {
  const { values } = parseArgs({
    options: { base: { type: "string", default: "/" }, serve: { type: "boolean", default: false } },
  });
  const base = baseOf(values.base);
  await buildSite(base);
  console.log(`The site is in ${relative(process.cwd(), OUTPUT)}.`);
  if (values.serve) serve(OUTPUT, base);
} catch (error) {
  console.error((error as Error).message);
  process.exit(1);
}

function baseOf(given: string): string {
  if (!/^(?:\/[\w~-][\w.~-]*)*\/?$/.test(given)) {
    throw new TypeError(`--base must be a path such as /muon/, and not "${given}"`);
  }
  return given.replace(/\/?$/, "/");
}
