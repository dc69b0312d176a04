/**
 * The test runner of the last release. It knows the lines `// test: …` of that release, and the variables that its tests read.
 * The paths and types here describe that commit: check them when `LAST_RELEASE` changes.
 *
 * @module
 */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Outcome } from "../../../tools/test/file.ts";

/** A test file of the release. */
export interface MarkedFile {
  /** From the release's root, with `/`. */
  readonly path: string;
  /** What its lines `// test: …` say. */
  readonly marks: ReadonlySet<string>;
}

/** How the release's runner runs a file. */
interface RunOptions {
  readonly runtime: "bun";
  readonly root: string;
  readonly shared: string;
  readonly timeout: number;
  readonly env: Readonly<Record<string, string>>;
}

/** What this task uses of the release's runner. */
export interface ReleasedRunner {
  readTestFile(path: string, text: string): MarkedFile;
  runFile(path: string, options: RunOptions): Promise<Outcome>;
  runTogether(paths: readonly string[], options: RunOptions): Promise<Outcome[]>;
  killAll(): void;
}

/** Loads the runner from the folder of the release. */
export async function runnerIn(root: string): Promise<ReleasedRunner> {
  const load = (name: string) => import(pathToFileURL(join(root, "tools", "test", name)).href);
  const modules = await Promise.all(["plan.ts", "file.ts", "shared_process.ts", "process.ts"].map(load));
  return Object.assign({}, ...modules);
}
