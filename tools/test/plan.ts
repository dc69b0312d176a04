/**
 * Decides in which stage a test file runs on each runtime. `test` is the stage `quick`, CI adds the stage `ci`, and
 * `test:all` adds the stage `rest`. Lines `// test: …` above the imports of a file declare what it needs:
 *
 * | file                     | `quick`                   | `ci`          | `rest`        | `long`        |
 * | ------------------------ | ------------------------- | ------------- | ------------- | ------------- |
 * | without such a line      | Bun                       |               | Deno, Node    |               |
 * | `// test: once`          | Bun                       |               |               |               |
 * | `// test: every runtime` | Bun                       | Deno, Node    |               |               |
 * | `// test: programs`      | Bun, with programs hidden | Bun           | Deno, Node    |               |
 * | `// test: heavy`         |                           | Bun           | Deno, Node    |               |
 * | `// test: very heavy`    |                           |               | all three     |               |
 * | `// test: slow, on node` |                           | Node          |               | Bun, Deno     |
 * | `*_long_test.ts`         |                           |               |               | all three     |
 *
 * contributing/tests.md describes all lines.
 *
 * @module
 */

import { realLimit } from "../../testing/conformance/real_time.ts";
import { type Runtime, RUNTIMES } from "../runtimes.ts";

/** The stages, from the one that runs most often. */
export const STAGES = ["quick", "ci", "rest", "long"] as const;

/** A part of the tests. No two stages have a run in common. */
export type Stage = typeof STAGES[number];

const MARKS = [
  "once",
  "every runtime",
  "programs",
  "own process",
  "alone",
  "heavy",
  "very heavy",
  "installs",
  "posix",
  ...RUNTIMES.map((runtime) => `slow, on ${runtime}` as const),
] as const;

/** What a line `// test: …` can say. */
export type Mark = typeof MARKS[number];

/** A test file, and what its lines `// test: …` say. */
export interface TestFile {
  /** From the project's root, with `/`. */
  readonly path: string;
  readonly marks: ReadonlySet<Mark>;
}

/** One run of a file on one runtime. */
export interface Run {
  readonly file: TestFile;
  readonly runtime: Runtime;
  readonly stage: Stage;
  /** Whether the run must not see servers and other programs, even if the machine has them. */
  readonly hidden: boolean;
}

/**
 * Reads the lines `// test: …` of a file.
 *
 * @throws {TypeError} If a line is unknown.
 */
export function readTestFile(path: string, text: string): TestFile {
  const lines = text.match(/(?<=^\/\/ *test: *)\S.*\S/gm) ?? [];
  const marks = lines.map((line) => {
    const mark = MARKS.find((known) => known === line);
    if (mark !== undefined) return mark;
    throw new TypeError(`${path}: "// test: ${line}" is unknown. There are: ${MARKS.join("; ")}`);
  });
  return { path, marks: new Set(marks) };
}

/** Returns all runs of a file on the allowed runtimes. */
export function runsOf(file: TestFile, allowed: readonly Runtime[]): Run[] {
  const { path, marks } = file;
  // Bun starts soonest, and only Bun lets files share their modules.
  const quickest = allowed.includes("bun") ? "bun" : allowed[0]!;
  const runtimes = marks.has("once") ? [quickest] : allowed;
  if (path.endsWith("_long_test.ts")) {
    return runtimes.map((runtime) => ({ file, runtime, stage: "long", hidden: false }));
  }
  const slowOn = RUNTIMES.find((runtime) => marks.has(`slow, on ${runtime}`));
  const isHeavy = marks.has("heavy") || marks.has("very heavy") || marks.has("installs");
  const isLight = !isHeavy && slowOn === undefined && !marks.has("programs");
  const first = marks.has("very heavy") ? "rest" : isLight ? "quick" : "ci";
  const further = slowOn !== undefined ? "long" : marks.has("every runtime") ? "ci" : "rest";
  const runs = runtimes.map((runtime): Run => {
    const stage = runtime === (slowOn ?? quickest) ? first : further;
    return { file, runtime, stage, hidden: isLight };
  });
  if (isHeavy || !marks.has("programs")) return runs;
  return [{ file, runtime: quickest, stage: "quick", hidden: true }, ...runs];
}

/** Whether a run leaves out those tests of its file that need programs. Another run has them. */
export function isPartial({ file, hidden }: Run): boolean {
  return hidden && file.marks.has("programs");
}

/** Returns the time after which the process of a file counts as hanging, in ms. */
export function timeLimitOf({ path, marks }: TestFile): number {
  return realLimit(path.endsWith("_long_test.ts") || marks.has("very heavy") ? 1_800_000 : 600_000);
}
