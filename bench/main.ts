/**
 * Benchmarks: `deno task bench`. See bench/README.md.
 *
 *   deno task bench [question…] [--runtime deno,bun,node] [--rounds N] [--calls N] [--inflight N]
 *                   [--only part,part] [--no-peers] [--against COMMIT] [--quick] [--write | --report]
 *
 * @module
 */
import { readFile, writeFile } from "node:fs/promises";
import { availableParallelism, loadavg } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { ROOT, type Runtime, RUNTIMES } from "../tools/runtimes.ts";
import { EarlierCommit } from "./earlier_commit.ts";
import { headlinesByFile, withHeadlines } from "./headlines.ts";
import { page } from "./page.ts";
import { PAGES } from "./page_sections.ts";
import type { Question, Variant } from "./question.ts";
import { questions, runsOf } from "./questions.ts";
import { judge, mark, plain, table } from "./report.ts";
import {
  commit,
  format,
  keepResult,
  machine,
  readResult,
  type RuntimeResult,
  versionsOf,
} from "./results.ts";
import { runTogether } from "./run.ts";

const { values: flags, positionals: names } = parseArgs({
  allowPositionals: true,
  allowNegative: true,
  options: {
    runtime: { type: "string", default: RUNTIMES.join(",") },
    rounds: { type: "string" },
    calls: { type: "string" },
    inflight: { type: "string" },
    only: { type: "string" },
    against: { type: "string" },
    peers: { type: "boolean", default: true },
    quick: { type: "boolean", default: false },
    write: { type: "boolean", default: false },
    report: { type: "boolean", default: false },
  },
});
// Before anything is measured, which is a load, too.
const [busy = 0] = loadavg();

try {
  await main();
} catch (error) {
  console.error(error instanceof RangeError ? error.message : error);
  process.exitCode = 1;
}

async function main(): Promise<void> {
  const asked = await questions(names);
  const runtimes = flags.runtime.split(",").map(asRuntime);
  if (flags.report) {
    for (const question of asked) {
      const stored = await readResult(question.name);
      for (const runtime of runtimes) if (stored[runtime]) show(question, runtime, stored[runtime]);
    }
    return await writePage();
  }
  // What is wrong is said before minutes of measuring.
  for (const flag of ["rounds", "calls", "inflight"] as const) asCount(flag, flags[flag]);
  if (!flags.quick && (availableParallelism() < 2 || process.platform !== "linux")) {
    throw new RangeError(
      "Benchmarks need two cores and Linux's taskset; --quick measures nothing and needs neither",
    );
  }
  if (
    flags.write && (flags.quick || flags.only !== undefined || !flags.peers || flags.against !== undefined)
  ) {
    throw new RangeError(
      "--write keeps whole runs alone: leave out --quick, --only, --no-peers and --against",
    );
  }
  if (flags.write) await checkWholeRuns(asked);
  if (!flags.quick && busy > 0.3) {
    console.log(`The machine is not quiet: its load was ${busy.toFixed(2)} in the last minute.\n`);
  }
  using earlier = flags.against === undefined ? undefined : new EarlierCommit(flags.against);
  for (const together of runsOf(asked)) {
    for (const runtime of runtimes) {
      try {
        await answer(together.map((question) => earlier?.addTo(question) ?? question), runtime);
      } catch (error) {
        // The others are still answered, and what they come to is kept.
        const names = together.map(({ name }) => name).join(", ");
        console.error(`${names} on ${runtime} failed: ${(error as Error).message}\n`);
        process.exitCode = 1;
      }
    }
  }
  if (flags.write) await writePage();
}

/** @throws {RangeError} If some, but not all, of the questions of a run are asked. */
async function checkWholeRuns(asked: readonly Question[]): Promise<void> {
  for (const together of runsOf(await questions())) {
    const left = together.filter((question) => !asked.includes(question));
    if (left.length > 0 && left.length < together.length) {
      throw new RangeError(`--write keeps whole runs alone: add ${left.map(({ name }) => name).join(" ")}`);
    }
  }
}

async function answer(together: readonly Question[], runtime: Runtime): Promise<void> {
  const only = (variant: Variant) =>
    (flags.peers && !flags.quick || variant.kind !== "peer" && variant.kind !== "go") &&
    (flags.only === undefined || flags.only.split(",").some((part) => variant.name.includes(part)));
  const date = new Date().toISOString();
  const progress = process.stderr.isTTY
    ? (text: string) => void process.stderr.write(`\r\x1b[K${text}`)
    : undefined;
  const outcomes = await runTogether(together.map((question) => [
    question,
    { runtime, ...countsOf(question), only, pinned: !flags.quick, progress },
  ]));
  progress?.("");
  for (const [index, question] of together.entries()) {
    const { rounds, calls, inflight } = countsOf(question);
    const result: RuntimeResult = {
      date,
      command: `deno task bench ${question.name} --runtime ${runtime} --rounds ${rounds} --calls ${calls}` +
        (inflight === 1 ? "" : ` --inflight ${inflight}`),
      machine: machine(),
      load: busy,
      versions: await versionsOf(runtime, question.variants.filter(only)),
      commit: commit(),
      calls,
      inflight,
      rounds,
      variants: outcomes[index]!,
    };
    show(question, runtime, result);
    if (flags.write) await keepResult(question.name, { [runtime]: result });
  }
}

function countsOf(question: Question): Pick<RuntimeResult, "rounds" | "calls" | "inflight"> {
  return {
    rounds: flags.quick ? 1 : asCount("rounds", flags.rounds) ?? question.rounds ?? 3,
    calls: asCount("calls", flags.calls) ?? (flags.quick ? question.quickCalls ?? 200 : question.calls),
    inflight: asCount("inflight", flags.inflight) ?? question.inflight ?? 1,
  };
}

function show(question: Question, runtime: Runtime, result: RuntimeResult): void {
  const { rounds, calls, inflight } = result;
  console.log(question.asks);
  console.log(`${question.name} on ${runtime}: ${rounds} rounds of ${calls}, ${inflight} at a time`);
  console.log(plain(table(question, result)));
  // Of tiny counts nothing follows.
  for (const verdict of flags.quick ? [] : judge(question, runtime, result)) {
    const between = verdict.between.length === 0 ? "" : ` (${verdict.between.join(" / ")})`;
    console.log(`  ${mark(verdict)} of ${verdict.bound}  ${verdict.goal.says}${between}`);
  }
  console.log();
}

/** Writes the pages with figures and the README's table from all that is kept. */
async function writePage(): Promise<void> {
  const answers = await Promise.all(
    (await questions()).map(async (question) => ({ question, result: await readResult(question.name) })),
  );
  for (const [name, content] of Object.entries(PAGES)) {
    const path = join(ROOT, name);
    await writeFile(path, page(content, answers));
    format(path);
  }
  const headlinePages = headlinesByFile(answers);
  for (const [name, headlines] of Object.entries(headlinePages)) {
    const path = join(ROOT, name);
    await writeFile(path, withHeadlines(await readFile(path, "utf8"), headlines, answers));
    format(path);
  }
  console.log(`Wrote ${Object.keys({ ...PAGES, ...headlinePages }).join(", ")}`);
}

function asRuntime(name: string): Runtime {
  const runtime = RUNTIMES.find((one) => one === name);
  if (runtime === undefined) throw new RangeError(`--runtime=${name}: there are ${RUNTIMES.join(", ")}`);
  return runtime;
}

function asCount(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const count = Number(text);
  if (!Number.isInteger(count) || count < 1) {
    throw new RangeError(`--${flag}=${text}: a whole number above 0`);
  }
  return count;
}
