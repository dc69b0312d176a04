/**
 * A reporter for Stryker that prints the mutants of the sample that no test notices, and the share of the others.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import process from "node:process";
import { pickSample } from "./sample.ts";
import type { Settings } from "./settings.ts";

/** The most characters of code that a line shows. */
const WIDTH = 140;

/** A place in a file. Lines and columns count from 1. */
interface Position {
  readonly line: number;
  readonly column: number;
}

/** What is used of Stryker's `MutantResult`. */
interface Mutant {
  readonly id: string;
  readonly fileName: string;
  readonly location: { readonly start: Position; readonly end: Position };
  readonly replacement: string;
  readonly status?: string;
}

/** What is used of Stryker's `TestResult`. */
interface TestResult {
  readonly name: string;
  readonly timeSpentMs: number;
}

/** Implements Stryker's `Reporter`. */
export class SampleReporter {
  readonly #settings: Settings;
  readonly #results: Mutant[] = [];
  #sample: ReadonlySet<string> = new Set();
  /** The sources, which are read once: a run takes long enough for somebody to edit them. */
  readonly #lines = new Map<string, readonly string[]>();

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /** Prints the test files that reach a mutant. */
  onDryRunCompleted({ result }: { readonly result: { readonly tests: readonly TestResult[] } }): void {
    for (const { name, timeSpentMs } of result.tests) {
      console.log(`Covered by ${name} (${(timeSpentMs / 1000).toFixed(1)} s)`);
    }
  }

  /** Picks the sample. Stryker calls this before it runs the first mutant. */
  onMutationTestingPlanReady({ mutantPlans }: { readonly mutantPlans: readonly { mutant: Mutant }[] }): void {
    const mutants = mutantPlans.map(({ mutant }) => mutant).filter(({ status }) => status !== "Ignored");
    for (const file of new Set(mutants.map((mutant) => this.#fileOf(mutant)))) {
      this.#lines.set(file, readFileSync(join(this.#settings.original, file), "utf8").split("\n"));
    }
    this.#sample = pickSample(mutants.map(({ id }) => id), this.#settings);
    console.log(`\nTrying ${this.#sample.size} of ${mutants.length} mutants.`);
  }

  /** Prints a mutant of the sample, unless a test has failed. A timeout is printed, because a busy machine also causes one. */
  onMutantTested(mutant: Mutant): void {
    if (!this.#sample.has(mutant.id)) return;
    this.#results.push(mutant);
    if (mutant.status === "Killed") return;
    const { start, end } = mutant.location;
    const file = this.#fileOf(mutant);
    const lines = this.#lines.get(file)!.slice(start.line - 1, end.line);
    const code = lines.with(-1, lines.at(-1)!.slice(0, end.column - 1)).join("\n").slice(start.column - 1);
    const progress = `${this.#results.length}/${this.#sample.size}`;
    console.log(`\n[${progress}] ${mutant.status}: ${file}:${start.line}:${start.column}`);
    console.log(`- ${oneLine(code)}\n+ ${oneLine(mutant.replacement)}`);
  }

  /** Prints the sum, and fails the command if a mutant is left. */
  onMutationTestReportReady(): void {
    const all = this.#results.length;
    const killed = this.#results.filter(isKilled).length;
    const count = (wanted: string): number => this.#results.filter(({ status }) => status === wanted).length;
    console.log(
      `\n${killed} of ${all} mutants killed (${Math.floor(killed / all * 100)} %), ` +
        `${count("Timeout")} of them by a timeout. No test reaches ${count("NoCoverage")}.`,
    );
    if (killed < all) process.exitCode = 1;
  }

  #fileOf({ fileName }: Mutant): string {
    return relative(this.#settings.copy, resolve(fileName));
  }
}

function isKilled({ status }: Mutant): boolean {
  return status === "Killed" || status === "Timeout";
}

function oneLine(code: string): string {
  const line = code.replace(/\s+/g, " ");
  return line.length > WIDTH ? `${line.slice(0, WIDTH)}…` : line;
}
