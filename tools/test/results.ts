/**
 * Saves the result of each run as it ends, so that an interrupted pass can go on. Each run has a file in the folder
 * `.test-results`, which git ignores.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import type { Outcome } from "./file.ts";
import { isPartial, type Run } from "./plan.ts";

/** The outcome of a run, and what it was tested on. */
export interface Result extends Outcome {
  /** The checkout when the command began, such as `8b1e632ba` or `8b1e632ba with changes`. */
  readonly commit: string;
  /** When the run ended, as an ISO date. */
  readonly ended: string;
}

/** What a run counts as. */
export type Verdict = "passed" | "failed" | "missing";

/** Returns what a run counts as. A run that has skipped a test is missing, like one without a result. */
export function verdictOf(outcome: Outcome | undefined): Verdict {
  if (outcome === undefined) return "missing";
  if (outcome.failed.length > 0) return "failed";
  return outcome.skipped.length + outcome.missing.length > 0 ? "missing" : "passed";
}

/** The saved results of a checkout. */
export class SavedResults {
  readonly #folder: string;
  readonly #commit: string;

  /** @param root The folder that the paths of the test files start from. */
  constructor(root: string) {
    this.#folder = join(root, ".test-results");
    this.#commit = commitOf(root);
  }

  /** Returns the saved result of a run. A file that a crash of the machine has damaged counts as none. */
  read(run: Run): Result | undefined {
    try {
      return JSON.parse(readFileSync(this.#pathOf(run), "utf8"));
    } catch {
      return undefined;
    }
  }

  /** Saves the outcome of a run, and returns it as a result. The file has the output only of a run that has failed. */
  save(run: Run, outcome: Outcome): Result {
    const output = outcome.failed.length > 0 ? outcome.output : "";
    const result = { ...outcome, output, commit: this.#commit, ended: new Date().toISOString() };
    const path = this.#pathOf(run);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.${process.pid}`, `${JSON.stringify(result, null, 2)}\n`);
    renameSync(`${path}.${process.pid}`, path);
    return result;
  }

  /** Deletes the result of a run. */
  forget(run: Run): void {
    rmSync(this.#pathOf(run), { force: true });
  }

  #pathOf(run: Run): string {
    return join(this.#folder, `${run.file.path}.${run.runtime}${isPartial(run) ? ".partial" : ""}.json`);
  }
}

function commitOf(root: string): string {
  const git = (...args: string[]) =>
    spawnSync("git", ["--no-optional-locks", ...args], { cwd: root, encoding: "utf8" });
  const head = git("rev-parse", "--short", "HEAD");
  if (head.status !== 0) return "an unknown commit";
  return head.stdout.trim() + (git("status", "--porcelain").stdout === "" ? "" : " with changes");
}
