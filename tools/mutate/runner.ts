/**
 * A test runner for Stryker, to which each test file is one test.
 *
 * @module
 */

import { chmodSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Outcome, runFile } from "../test/file.ts";
import { killAll } from "../test/process.ts";
import { readSample } from "./sample.ts";
import { PASSABLE, type Settings } from "./settings.ts";

/** The time limit of a file without a mutant, in ms. */
const FIRST_TIMEOUT = 1_800_000;
/** With a mutant, a file counts as hanging after so many times its usual duration, and so many ms more. */
const PATIENCE = { factor: 3, margin: 15_000 } as const;
/** Stryker's `TestStatus`. */
const STATUS = { passed: 0, failed: 1 } as const;

/** A test file that reaches mutants. */
interface CoveringFile {
  readonly file: string;
  readonly duration: number;
}

/** What Stryker passes to {@link FileRunner.mutantRun}. */
interface MutantRun {
  readonly activeMutant: { readonly id: string };
  /** The ids of the tests that reach the mutant. Missing if no test reaches any mutant. */
  readonly testFilter?: readonly string[];
}

/** Implements Stryker's `TestRunner`. */
export class FileRunner {
  readonly #settings: Settings;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /** Each run has new processes. */
  capabilities(): object {
    return { reloadEnvironment: true };
  }

  /** Runs all test files without a mutant, and notes which mutants each one reaches. */
  async dryRun(): Promise<object> {
    const tests: object[] = [];
    const perTest: Record<string, Record<string, number>> = {};
    for (const file of this.#settings.tests) {
      const notes = join(this.#settings.folder, "reached.txt");
      writeFileSync(notes, "");
      const outcome = await this.#run(file, { timeout: FIRST_TIMEOUT, env: { MUON_TEST_REACHED: notes } });
      const reached = new Set(readFileSync(notes, "utf8").match(/.+/g));
      if (reached.size === 0) continue;
      if (outcome.failed.length > 0) return failedStart(`${file} fails without a mutant`, outcome.output);
      // Other runners get only the id, so it has all that they need.
      const covering: CoveringFile = { file, duration: Math.ceil(outcome.seconds * 1000) };
      const id = JSON.stringify(covering);
      tests.push({ id, name: file, status: STATUS.passed, timeSpentMs: covering.duration });
      perTest[id] = Object.fromEntries([...reached].map((mutant) => [mutant, 1]));
    }
    if (tests.length === 0) {
      return failedStart(
        "No test reaches a mutant",
        "Either these lines have no code to change, or other tests cover them: --tests=PART",
      );
    }
    return { status: "complete", tests, mutantCoverage: { static: {}, perTest } };
  }

  /** Runs the files that reach a mutant, the quickest first, until one fails. */
  async mutantRun({ activeMutant, testFilter = [] }: MutantRun): Promise<object> {
    if (!readSample(this.#settings).has(activeMutant.id)) return { status: "survived", nrOfTests: 0 };
    const files = testFilter.map((id) => ({ id, ...JSON.parse(id) as CoveringFile }))
      .sort((a, b) => a.duration - b.duration);
    for (const [passed, { id, file, duration }] of files.entries()) {
      const timeout = duration * PATIENCE.factor + PATIENCE.margin;
      const env = { __STRYKER_ACTIVE_MUTANT__: activeMutant.id };
      const { failed, seconds } = await this.#run(file, { timeout, env });
      if (seconds * 1000 >= timeout) return { status: "timeout" };
      if (failed.length > 0) {
        return { status: "killed", killedBy: [id], failureMessage: failed[0], nrOfTests: passed + 1 };
      }
    }
    return { status: "survived", nrOfTests: files.length };
  }

  /** Ends the tests that still run. */
  dispose(): void {
    killAll();
  }

  #run(
    file: string,
    { timeout, env }: { readonly timeout: number; readonly env: Record<string, string> },
  ): Promise<Outcome> {
    const { runtime, copy, folder } = this.#settings;
    // A test that is killed leaves its temporary files behind. Here they are deleted at the end of the run.
    const shared = mkdtempSync(join(folder, "t"));
    chmodSync(shared, PASSABLE);
    const options = { runtime, root: copy, shared, timeout, bail: true };
    return runFile(file, { ...options, env: { ...env, TMPDIR: shared } });
  }
}

/** Returns a result that ends the run. Stryker prints a failed test as it is, and other errors with its own stack. */
function failedStart(name: string, failureMessage: string): object {
  return {
    status: "complete",
    tests: [{ id: name, name, status: STATUS.failed, failureMessage, timeSpentMs: 0 }],
  };
}
