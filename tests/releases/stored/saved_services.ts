/**
 * Runs `muon check` of a release on a program that is the same for all releases.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

const PROGRAM = join(ROOT, "tests/fixtures/releases/checked_program.ts");

/** Options of {@link checkProgram}. */
export interface CheckOptions {
  /** The lines of a file for `--against`. @default {none} */
  readonly against?: readonly unknown[];
  /** Changes the source of the program. @default {no change} */
  readonly edit?: (source: string) => string;
}

/** What `muon check` has done. */
export interface Checked {
  readonly code: number | null;
  readonly output: string;
  /** The lines of the file after `--save`. */
  readonly lines: string[];
}

/** Runs `muon check --save` with the release in a checkout. With `against`, the command first compares that file. */
export async function checkProgram(
  checkout: string,
  { against, edit = (source) => source }: CheckOptions = {},
): Promise<Checked> {
  // The program imports the checkout's source by relative paths.
  const cwd = await mkdtemp(join(checkout, "tests/fixtures/.scratch-check-"));
  try {
    const saved = join(cwd, "services.json");
    await writeFile(join(cwd, "main.ts"), edit(await readFile(PROGRAM, "utf8")));
    if (against !== undefined) await writeFile(saved, against.map((line) => `${line}\n`).join(""));
    const flags = ["--save", saved, ...against === undefined ? [] : ["--against", saved]];
    await using command = spawnOn(currentRuntime(), join(checkout, "toolkit/cli/muon.ts"), {
      args: ["check", join(cwd, "main.ts"), ...flags, `--timeout=${realLimit(120_000)}ms`],
      env: { MUON_REGISTRY: "memory" },
      cwd: checkout,
    });
    const code = await command.exited;
    const output = command.stdout + command.stderr;
    assert.ok(code === 0 || against !== undefined, output);
    return { code, output, lines: (await readFile(saved, "utf8")).trimEnd().split("\n") };
  } finally {
    await rm(cwd, { recursive: true });
  }
}

/** Asserts that the release in a checkout finds no break and nothing unknown between the program and a saved file. */
export async function assertUnchanged(checkout: string, against: readonly unknown[]): Promise<void> {
  const { code, output } = await checkProgram(checkout, { against });
  assert.equal(code, 0, output);
  assert.match(output, /shop .*: breaks no caller/);
  assert.doesNotMatch(output, /^ *!/m);
}
