/**
 * The adapter of the runtime that runs the tests.
 *
 * @module
 */

import process from "node:process";
import type { System } from "../../runtime/base/system/platform.ts";

/** The current runtime. */
export const runtime: "deno" | "bun" | "node" = process.versions.deno !== undefined
  ? "deno"
  : process.versions.bun !== undefined
  ? "bun"
  : "node";

const adapter: { createSystem(): System } = await import(`../../adapters/${runtime}/mod.ts`);

/** The system of this process, from the adapter of its own runtime. */
export function ownSystem(): System {
  return adapter.createSystem();
}
