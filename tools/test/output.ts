/**
 * What the test runner prints: its progress, failures, and the summary.
 *
 * @module
 */

import process from "node:process";
import { debianPackages, PROGRAMS } from "../programs.ts";
import { RUNTIMES } from "../runtimes.ts";
import type { Program } from "../servers/servers.ts";
import type { Outcome } from "./file.ts";
import type { Run } from "./plan.ts";
import type { Result } from "./results.ts";
import { summaryOfPass } from "./summary.ts";

/** Time between two lines of progress in a log, in ms. A terminal has one line, which changes every second. */
const LOG_EVERY = 10_000;
/** How many characters of an error the summary repeats. */
const ERROR_LENGTH = 400;

/** The output of one run. */
export class Output {
  readonly #results: Map<Run, Result | undefined>;
  readonly #running = new Set<string>();
  readonly #terminal = process.stdout.isTTY === true;
  readonly #start = performance.now();
  readonly #timer = setInterval(() => this.#showProgress(), this.#terminal ? 1_000 : LOG_EVERY);
  readonly #runs: number;
  #done = 0;

  /**
   * @param results All runs of the pass, with the results that earlier sittings have saved.
   * @param runs How many runs this sitting has.
   */
  constructor(results: ReadonlyMap<Run, Result | undefined>, runs: number) {
    this.#results = new Map(results);
    this.#runs = runs;
    this.#showProgress();
  }

  get #outcomes(): Outcome[] {
    return [...this.#results.values()].filter((result) => result !== undefined);
  }

  /** Shows the files of a process as running until the result is disposed. */
  running(...files: readonly string[]): Disposable {
    const label = files.length === 1 ? files[0]! : `${files[0]} and ${files.length - 1} more`;
    this.#running.add(label);
    return {
      [Symbol.dispose]: () => {
        this.#running.delete(label);
        this.#done += files.length;
      },
    };
  }

  /** Counts the result of a run, and prints it if it failed. */
  add(run: Run, result: Result): void {
    this.#results.set(run, result);
    const { runtime, file, failed, output } = result;
    if (failed.length === 0) return;
    this.#print(`\n──── ${runtime}: ${file}`);
    for (const name of failed) this.#print(`FAILED  ${name}`);
    this.#print(`\n${output.trim()}\n────\n`);
  }

  /**
   * Prints the summary. Returns whether each run has a result, and none has failed.
   *
   * @param options `dearest`: lists so many runs, those with the most CPU time. `note`: a line about the whole command.
   */
  finish({ dearest = 0, note }: { readonly dearest?: number; readonly note?: string } = {}): boolean {
    clearInterval(this.#timer);
    this.#print("");
    if (new Set(this.#outcomes.map(({ file }) => file)).size === 1) this.#showNotApplicable();
    if (dearest > 0) this.#showDearest(dearest);
    for (const runtime of RUNTIMES) {
      this.#showSum(runtime, this.#outcomes.filter((outcome) => outcome.runtime === runtime));
    }
    for (const line of summaryOfPass(this.#results)) this.#print(line);
    if (note !== undefined) this.#print(note);
    this.#showSkipped();
    const failed = this.#outcomes.filter(({ failed }) => failed.length > 0);
    // With the first failure of each file, because a CI service may keep only the end of a long log.
    for (const { runtime, file, failed: [first], output } of failed) {
      this.#print(`Failed on ${runtime}: ${file}: ${first!.split("\n")[0]}${firstError(output)}`);
    }
    const total = sum(this.#outcomes);
    this.#print(`\n${total.passed} passed, ${total.failed} failed`);
    return total.failed === 0 && this.#outcomes.length === this.#results.size;
  }

  #showProgress(): void {
    const seconds = Math.round((performance.now() - this.#start) / 1000);
    const { passed, failed } = sum(this.#outcomes);
    const [oldest = ""] = this.#running;
    // Unlike the last line, so that a run that was cut short is not taken for a whole one.
    const line =
      `[${seconds} s] ${this.#done}/${this.#runs} runs, passed: ${passed}, failed: ${failed}  ${oldest}`;
    if (this.#terminal) process.stdout.write(`\r\x1b[K${line.slice(0, (process.stdout.columns || 80) - 1)}`);
    else this.#print(line.trimEnd());
  }

  #showSum(title: string, outcomes: readonly Outcome[]): void {
    if (outcomes.length === 0) return;
    const { passed, failed, skipped, notApplicable } = sum(outcomes);
    const files = new Set(outcomes.map(({ file }) => file)).size;
    const { file, seconds } = outcomes.reduce((a, b) => a.seconds > b.seconds ? a : b);
    this.#print(
      `${title.padEnd(4)}  ${passed} passed, ${failed} failed, ${skipped} skipped in ${files} files, ` +
        `${notApplicable} not applicable (longest: ${file}, ${seconds.toFixed(1)} s)`,
    );
  }

  #showDearest(count: number): void {
    const column = (seconds: number): string => `${seconds.toFixed(2)} s`.padStart(9);
    const dearest = this.#outcomes.toSorted((a, b) => b.cpu - a.cpu).slice(0, count);
    this.#print("      CPU       wall");
    for (const { cpu, seconds, runtime, file } of dearest) {
      this.#print(`${column(cpu)}  ${column(seconds)}  ${runtime.padEnd(4)}  ${file}`);
    }
    this.#print(
      `${column(this.#outcomes.reduce((all, { cpu }) => all + cpu, 0))} of CPU time in all files\n`,
    );
  }

  /** Lists the tests that do not apply. Many files have hundreds, so this is for a run of one file. */
  #showNotApplicable(): void {
    const names = this.#outcomes.flatMap(({ notApplicable }) => notApplicable);
    for (const name of new Set(names)) this.#print(`Not applicable: ${name}`);
  }

  #showSkipped(): void {
    const others = this.#outcomes.filter(({ missing }) => missing.length === 0)
      .flatMap(({ file, skipped }) => skipped.map((name) => `Skipped: ${file}: ${name}`));
    for (const line of new Set(others)) this.#print(line);

    const names = [...new Set(this.#outcomes.flatMap(({ missing }) => missing))].sort();
    if (names.length === 0) return;
    this.#print(`\nSkipped the tests that need ${names.join(", ")}. To run them:`);
    const packages = debianPackages(names).join(" ");
    const sudo = process.getuid?.() === 0 ? "" : "sudo ";
    if (packages !== "") this.#print(`  ${sudo}apt-get install --no-install-recommends ${packages}`);
    for (const name of names) {
      const { hint }: Program = PROGRAMS[name];
      if (hint !== undefined) this.#print(`  for ${name}: ${hint}`);
    }
  }

  #print(text: string): void {
    process.stdout.write(`${this.#terminal ? "\r\x1b[K" : ""}${text}\n`);
  }
}

/** Returns the beginning of the first error that a runtime has printed, to be appended to a line. */
function firstError(output: string): string {
  const start = output.search(/^ *\[?(?:error|\w*Error(?: \[\w+\])?): /m);
  if (start < 0) return "";
  return ` (${output.slice(start).replaceAll(/\s+/g, " ").trim().slice(0, ERROR_LENGTH)})`;
}

function sum(
  outcomes: readonly Outcome[],
): { passed: number; failed: number; skipped: number; notApplicable: number } {
  return {
    passed: outcomes.reduce((all, { passed }) => all + passed, 0),
    failed: outcomes.flatMap(({ failed }) => failed).length,
    skipped: outcomes.flatMap(({ skipped }) => skipped).length,
    notApplicable: outcomes.flatMap(({ notApplicable }) => notApplicable).length,
  };
}
