/**
 * Runs several test files in one process of Bun, which loads and compiles muon only once for all of them.
 *
 * Bun gets a small script for each file, which calls `begin` of next_file.ts and then imports the file.
 *
 * @module
 */

import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { testCommand } from "../runtimes.ts";
import { type Outcome, type RunOptions, surroundingsOf, textOf, withTests } from "./file.ts";
import { FRUGAL } from "./frugal.ts";
import { readReport } from "./junit.ts";
import { type Section, sectionsOf } from "./next_file.ts";
import { runProcess } from "./process.ts";

/** What Bun prints for an error outside of a test. Its JUnit report may lack such errors. */
const UNHANDLED = "# Unhandled error between tests";

/** Runs the files one after the other. If the process ends early, the only outcome is that of the file that was running. */
export async function runTogether(files: readonly string[], options: RunOptions): Promise<Outcome[]> {
  const { runtime, root, shared, timeout } = options;
  const folder = await mkdtemp(join(shared, "together-"));
  const report = join(folder, "report.xml");
  const surroundings = await Promise.all(files.map(() => surroundingsOf(options)));
  const scripts = await writeScripts(folder, [
    ...files.map((file, index) => scriptFor(surroundings[index]!.env, join(root, file))),
    // The beginning of this script is the end of the last file.
    scriptFor({}),
  ]);
  // Bun ends a test that hangs, and goes on: killing the process would lose the results of all files.
  const command = testCommand(runtime, scripts, { report, timeout: timeout / 2 });
  const ended = await runProcess({ ...command, env: { ...FRUGAL, ...options.env } }, options);

  const [stdout, stderr] = [sectionsOf(ended.stdout), sectionsOf(ended.stderr)];
  const outputOf = (index: number): string => (stdout[index]?.text ?? "") + (stderr[index]?.text ?? "");
  const xml = await textOf(report);
  const failure = (index: number): Outcome => ({
    ...readReport(""),
    file: files[index]!,
    runtime,
    failed: [
      `its process, which ${files.length} files share, ${ended.problem ?? "ended early"}. ` +
      "To get the result of each file, use --isolate",
    ],
    missing: [],
    output: stderr.length === 0 ? ended.output : outputOf(index),
    seconds: ended.seconds,
    cpu: ended.cpu,
  });
  if (xml === "" || stderr.length <= files.length) {
    return [failure(Math.max(0, Math.min(stderr.length, files.length) - 1))];
  }

  const outcomes = await Promise.all(files.map(async (file, index) => {
    const [own, next] = stderr.slice(index) as [Section, Section];
    const results = readReport(xml, stdout[index]?.text, nameOf(index));
    const isUnreported = own.text.includes(UNHANDLED) && !results.failed.includes("(unhandled error)");
    const uncaught = isUnreported ? ["an error that nobody caught"] : [];
    return withTests({
      ...results,
      file,
      runtime,
      failed: [...results.failed, ...uncaught],
      missing: await surroundings[index]!.missing(),
      output: outputOf(index),
      seconds: next.seconds - own.seconds,
      cpu: next.cpu - own.cpu,
    });
  }));
  const isExplained = ended.problem === undefined || outcomes.some(({ failed }) => failed.length > 0);
  return isExplained ? outcomes : outcomes.with(-1, { ...failure(files.length - 1), output: ended.output });
}

function scriptFor(env: Readonly<Record<string, string>>, path?: string): string {
  return [
    `import { begin } from ${JSON.stringify(new URL("next_file.ts", import.meta.url))};`,
    `begin(${JSON.stringify(env)});`,
    path === undefined ? "" : `await import(${JSON.stringify(pathToFileURL(path))});`,
  ].join("\n");
}

/** Returns the paths of the scripts. */
function writeScripts(folder: string, scripts: readonly string[]): Promise<string[]> {
  return Promise.all(scripts.map(async (script, index) => {
    const path = join(folder, nameOf(index));
    await writeFile(path, script);
    return path;
  }));
}

function nameOf(index: number): string {
  return `file_${String(index).padStart(3, "0")}_test.mjs`;
}
