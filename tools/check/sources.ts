/**
 * The files whose types are checked.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesIn } from "../files.ts";
import { ROOT } from "../runtimes.ts";

/** The checkout lacks the packages of these examples. The tests that run them check their types. */
const PROJECTS = ["accounts", "billing", "chat", "conduit", "drizzle", "orms", "other_servers"].map((name) =>
  join(ROOT, "examples", name)
);

/** Returns the absolute paths of all files, except those of the examples that have packages of their own. */
export async function checkedFiles(): Promise<string[]> {
  return (await filesIn(ROOT)).filter((file) => !PROJECTS.some((folder) => file.startsWith(folder)));
}

/** Whether a file's types are checked. Those of a test file are only if it has a comment that expects a compiler error. */
export function isSource(file: string): boolean {
  if (!file.endsWith("_test.ts")) return file.endsWith(".ts");
  return /^\s*\/\/ @ts-expect-error/m.test(readFileSync(file, "utf8"));
}
