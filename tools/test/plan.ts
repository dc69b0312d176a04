/**
 * Decides on which runtimes each command runs a test file. A line `// test: …` above the imports of a file changes that:
 *
 * | file                     | `test`      | the rest of `test:all` | `test:long`   |
 * | ------------------------ | ----------- | ---------------------- | ------------- |
 * | without such a line      | one runtime | the other two          |               |
 * | in `adapters/`           | all three   |                        |               |
 * | `// test: once`          | Bun         |                        |               |
 * | `// test: slow, on node` | Node        |                        | the other two |
 * | `*_long_test.ts`         |             |                        | all three     |
 *
 * `// test: installs` and `// test: heavy` move a file from the first column to the second. `// test: alone` runs a file after
 * the others, with no file beside it. `// test: posix` skips a file on Windows.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { type Runtime, RUNTIMES } from "../runtimes.ts";

/**
 * Which tests a command runs. `quick` and `rest` have no run in common, and are `all` together. `named` is for files that
 * the command line names: it also has the other runtimes of a slow file.
 */
export type Scope = "quick" | "rest" | "all" | "named" | "long";

/** A test file, and what its lines `// test: …` say. */
export interface TestFile {
  /** From the project's root, with `/`. */
  readonly path: string;
  /** Whether the file does not depend on the runtime, or starts all three runtimes itself. */
  readonly once: boolean;
  /** Whether the file needs the machine for itself. */
  readonly alone: boolean;
  /** Whether the file packs or installs the package, or builds a binary or a Go program. */
  readonly installs: boolean;
  /** Whether the file takes several seconds of CPU time. */
  readonly heavy: boolean;
  /** Whether the file needs Linux or macOS, for example for `sh` or signals. */
  readonly posix: boolean;
  /** The only runtime of a slow file outside of `test:long`. */
  readonly slowOn: Runtime | undefined;
}

const MARKS = [
  "once",
  "alone",
  "installs",
  "heavy",
  "posix",
  ...RUNTIMES.map((runtime) => `slow, on ${runtime}`),
];

/** Each entry gets a fifth of the files in `test`. Node has one entry, because it takes longest to load a file. */
const SHARES: readonly Runtime[] = ["deno", "deno", "bun", "bun", "node"];

/**
 * Reads the lines `// test: …` of a file.
 *
 * @throws {TypeError} If a line is unknown.
 */
export function readTestFile(path: string, text: string): TestFile {
  const marks: readonly string[] = text.match(/(?<=^\/\/ *test: *)\S.*\S/gm) ?? [];
  const unknown = marks.find((mark) => !MARKS.includes(mark));
  if (unknown !== undefined) {
    throw new TypeError(`${path}: "// test: ${unknown}" is unknown. There are: ${MARKS.join("; ")}`);
  }
  return {
    path,
    once: marks.includes("once"),
    alone: marks.includes("alone"),
    installs: marks.includes("installs"),
    heavy: marks.includes("heavy"),
    posix: marks.includes("posix"),
    slowOn: RUNTIMES.find((runtime) => marks.includes(`slow, on ${runtime}`)),
  };
}

/** Returns those of the allowed runtimes on which a scope runs a file. */
export function runtimesOf(file: TestFile, scope: Scope, allowed: readonly Runtime[]): readonly Runtime[] {
  const every = file.once ? [quickest(allowed)] : allowed;
  if (file.path.endsWith("_long_test.ts")) return scope === "long" ? every : [];
  const all = file.slowOn === undefined ? every : every.filter((runtime) => runtime === file.slowOn);
  const quick = quickRuntimes(file, all);
  return { quick, rest: except(all, quick), all, named: every, long: except(every, all) }[scope];
}

/** Returns the runtime that starts a test file in the shortest time. */
export function quickest(among: readonly Runtime[]): Runtime {
  return among.includes("bun") ? "bun" : among[0]!;
}

function quickRuntimes({ path, installs, heavy }: TestFile, all: readonly Runtime[]): readonly Runtime[] {
  if (installs || heavy || all.length === 0) return [];
  if (path.startsWith("adapters/")) return all;
  // The path alone decides, so that a new file moves no other file to another runtime.
  const hash = createHash("sha256").update(path).digest().readUInt32BE();
  const shares = SHARES.filter((runtime) => all.includes(runtime));
  return [shares[hash % shares.length]!];
}

function except(runtimes: readonly Runtime[], leftOut: readonly Runtime[]): readonly Runtime[] {
  return runtimes.filter((runtime) => !leftOut.includes(runtime));
}
