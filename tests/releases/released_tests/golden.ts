/**
 * Compares what the commands print with the golden files of a release, in which single lines may have changed.
 * additions.ts says what a command may print in addition.
 *
 * The release's tests run with `WRITE_GOLDEN=1`, so they write the output into the golden files, and this module compares
 * it. An accepted failure of such a test therefore accepts no line of its golden file.
 *
 * @module
 */

import { AssertionError } from "node:assert";
import { cp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathsIn } from "../../../tools/files.ts";
import { withoutAdditions } from "./additions.ts";
import type { Excuse } from "./verdict.ts";

const GOLDEN = "toolkit/cli/golden";

/** One line of a golden file of the release that is now printed differently. */
export interface AcceptedLine extends Excuse {
  /** The path of the file below `toolkit/cli/golden/`, such as `store.txt`. */
  readonly file: string;
  /** The number of the line in the release's file, from 1. */
  readonly line: number;
  /** The text of that line. */
  readonly was: string;
  /** Whether `was` is only a part of a long line, and `now` has the text in its place. @default {false} */
  readonly isPart?: true;
  /** The lines in its place. The list is empty if the line is gone. For a new line, list it with the line before it. */
  readonly now: readonly string[];
}

/** A golden file whose commands have printed something else. */
export interface Difference {
  /** From the project's root. */
  readonly path: string;
  /** The lines that differ, for people. */
  readonly text: string;
}

/**
 * Writes the accepted lines into the golden files of a release.
 *
 * @param reworded Texts that have other words now, wherever they stand.
 * @returns A function to call after each test file that writes golden files. It returns the differences, and undoes them.
 * @throws {Error} If an entry names no line of the release, or removes a command.
 */
export async function expectGolden(
  root: string,
  accepted: readonly AcceptedLine[],
  reworded: Readonly<Record<string, string>> = {},
): Promise<() => Promise<Difference[]>> {
  const folder = join(root, GOLDEN);
  const files = await pathsIn(folder);
  const unknown = accepted.find(({ file }) => !files.includes(file));
  if (unknown !== undefined) throw wrongEntry(unknown, "the release has no such file");
  const expected = new Map<string, string>();
  for (const file of files) {
    const own = accepted.filter((entry) => entry.file === file);
    const text = withLines(await readFile(join(folder, file), "utf8"), own);
    expected.set(file, Object.entries(reworded).reduce((all, [was, now]) => all.replaceAll(was, now), text));
    await writeFile(join(folder, file), expected.get(file)!);
  }
  return async () => {
    const differences: Difference[] = [];
    for (const [file, text] of expected) {
      const printed = await readFile(join(folder, file), "utf8");
      if (printed === text) continue;
      await writeFile(join(folder, file), text);
      const actual = withoutAdditions(printed, text);
      if (actual === text) continue;
      const { message } = new AssertionError({ actual, expected: text, operator: "strictEqual" });
      differences.push({ path: `${GOLDEN}/${file}`, text: message });
    }
    return differences;
  };
}

/**
 * Copies the golden files of a checkout into a folder below those of a release. The release's test looks there, too, for
 * each command and each error of the current source. It runs only the commands of its own files.
 */
export function addCurrentGolden(root: string, checkout: string): Promise<void> {
  return cp(join(checkout, GOLDEN), join(root, GOLDEN, "current"), { recursive: true });
}

function withLines(text: string, accepted: readonly AcceptedLine[]): string {
  const lines = text.split("\n");
  const replaced = new Map<number, readonly string[]>();
  for (const entry of accepted) {
    const { line, was, now, isPart } = entry;
    if (isPart) {
      const parts = lines[line - 1]?.split(was) ?? [];
      if (parts.length !== 2 || parts[0]!.startsWith("$ ")) {
        throw wrongEntry(entry, "that line is a command, or does not have the text exactly once");
      }
      lines[line - 1] = parts.join(now.join("\n"));
      continue;
    }
    if (lines[line - 1] !== was) throw wrongEntry(entry, `that line is ${JSON.stringify(lines[line - 1])}`);
    if (replaced.has(line)) throw wrongEntry(entry, "that line has two entries");
    // The test runs the commands that it finds in the file.
    if (was.startsWith("$ ") && now[0] !== was) throw wrongEntry(entry, "a command must stay as it is");
    replaced.set(line, now);
  }
  return lines.flatMap((line, index) => replaced.get(index + 1) ?? line).join("\n");
}

function wrongEntry({ file, line }: AcceptedLine, problem: string): Error {
  return new Error(
    `Correct the entry for ${file}:${line} in tests/releases/released_tests/accepted.ts: ${problem}.`,
  );
}
