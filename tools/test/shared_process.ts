/**
 * Runs several test files in one process, which loads and compiles muon only once for all of them.
 *
 * Bun gets a small script for each file, which calls `begin` of next_file.ts and then imports the file. Deno and Node
 * would load muon again for each script, so they get together.ts, which does the same for all files.
 *
 * @module
 */

import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { type Runtime, testCommand } from "../runtimes.ts";
import { type Outcome, type RunOptions, surroundingsOf, textOf, withTests, withUncaught } from "./file.ts";
import { FRUGAL } from "./frugal.ts";
import { errorsIn, partOf, readReport } from "./junit.ts";
import { type Section, sectionsOf, type SharingFile } from "./next_file.ts";
import { runProcess } from "./process.ts";

const TOGETHER = fileURLToPath(new URL("together.ts", import.meta.url));

/** Runs the files one after the other. If the process ends early, the only outcome is that of the file that was running. */
export async function runTogether(files: readonly string[], options: RunOptions): Promise<Outcome[]> {
  const { runtime, root, shared, timeout } = options;
  const folder = await mkdtemp(join(shared, "together-"));
  const [report, list] = [join(folder, "report.xml"), join(folder, "files.json")];
  const surroundings = await Promise.all(files.map(() => surroundingsOf(options)));
  const sharing = files.map((file, index): SharingFile => ({
    name: nameOf(index),
    url: pathToFileURL(join(root, file)).href,
    env: surroundings[index]!.env,
  }));
  await writeFile(list, JSON.stringify(sharing));
  const scripts = runtime === "bun" ? await writeScripts(folder, sharing) : [TOGETHER];
  // Bun ends a test that hangs, and goes on: killing the process would lose the results of all files.
  const command = testCommand(runtime, scripts, { report, timeout: timeout / 2, shared });
  const env = { ...command.env, ...FRUGAL, ...options.env, MUON_TEST_FILES: list };
  const ended = await runProcess({ ...command, env }, options);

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
    output: stdout.length === 0 ? ended.output : outputOf(index),
    seconds: ended.seconds,
    cpu: ended.cpu,
  });
  if (xml === "" || stdout.length <= files.length) {
    return [failure(Math.max(0, Math.min(stdout.length, files.length) - 1))];
  }

  const outcomes = await Promise.all(files.map(async (file, index) => {
    const [own, next] = stdout.slice(index) as [Section, Section];
    const part = partOf(xml, runtime, nameOf(index));
    const results = readReport(part, own.text);
    const isUnreported = results.failed.length === 0 && showsFailure(runtime, nameOf(index), outputOf(index));
    const listed = listedErrorsOf(stdout.at(-1)!.text, { name: nameOf(index), file });
    const outcome = {
      ...results,
      file,
      runtime,
      failed: isUnreported ? ["it failed outside of its tests"] : results.failed,
      missing: await surroundings[index]!.missing(),
      output: outputOf(index) + (runtime === "bun" ? "" : listed || errorsIn(part)),
      seconds: next.seconds - own.seconds,
      cpu: next.cpu - own.cpu,
    };
    return withTests(withUncaught(outcome, await surroundings[index]!.uncaught()));
  }));
  const isExplained = ended.problem === undefined || outcomes.some(({ failed }) => failed.length > 0);
  return isExplained ? outcomes : outcomes.with(-1, { ...failure(files.length - 1), output: ended.output });
}

/** Whether the output of a file shows a failure. The reports of Bun and Node lack some, such as those of hooks. */
function showsFailure(runtime: Runtime, name: string, output: string): boolean {
  if (runtime === "bun") return output.includes("# Unhandled error between tests");
  return runtime === "node" && !output.includes(`✔ ${name} `);
}

/** Returns the errors of one file, from the list that Node prints at its end. Only that list has those of hooks. */
function listedErrorsOf(
  list: string,
  { name, file }: { readonly name: string; readonly file: string },
): string {
  return list.split(/^test at /m).slice(1).filter((error) =>
    error.includes(`✖ ${name} `) || error.includes(file)
  ).join("");
}

/** Writes the scripts for Bun, and returns their paths. The beginning of a further script is the end of the last file. */
function writeScripts(folder: string, files: readonly SharingFile[]): Promise<string[]> {
  return Promise.all([...files, { env: {}, url: undefined }].map(async ({ env, url }, index) => {
    const path = join(folder, nameOf(index));
    const lines = [
      `import { begin } from ${JSON.stringify(new URL("next_file.ts", import.meta.url))};`,
      `begin(${JSON.stringify(env)});`,
      url === undefined ? "" : `await import(${JSON.stringify(url)});`,
    ];
    await writeFile(path, lines.join("\n"));
    return path;
  }));
}

function nameOf(index: number): string {
  return `file_${String(index).padStart(3, "0")}_test.mjs`;
}
