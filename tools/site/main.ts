/**
 * Builds the site of the manual into `tools/site/dist/`.
 *
 * ```
 * deno task site [--base=/muon/] [--serve]
 * ```
 *
 * @module
 */

import { Hono } from "hono-4";
import { serveStatic } from "hono-4/deno";
import { relative } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { buildSite, OUTPUT } from "./build.ts";

try {
  const { values } = parseArgs({
    options: { base: { type: "string", default: "/" }, serve: { type: "boolean", default: false } },
  });
  const base = baseOf(values.base);
  await buildSite(base);
  console.log(`The site is in ${relative(process.cwd(), OUTPUT)}.`);
  if (values.serve) serve(base);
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

/** VitePress's own preview would listen on all addresses. */
function serve(base: string): void {
  const files = serveStatic({ root: OUTPUT, rewriteRequestPath: (path) => path.slice(base.length - 1) });
  Deno.serve({
    hostname: "127.0.0.1",
    port: 0,
    onListen: ({ port }) => console.log(`Open http://127.0.0.1:${port}${base} and stop with Ctrl-C.`),
  }, new Hono().get(`${base}*`, files).fetch);
}
