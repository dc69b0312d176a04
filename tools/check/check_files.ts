/**
 * Checks the types of the files that a `tsconfig.json` names, but not of the files that those import. It is for uses of
 * muon with the root's options: the task `check` has checked the source with them, and tsc would do all that again.
 *
 * ```
 * npx tsx tools/check/check_files.ts path/to/tsconfig.json
 * ```
 *
 * Runs on Node alone.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";
import { API, type Diagnostic } from "typescript/sync";

const config = resolve(process.argv[2]!);
const api = new API({ cwd: process.cwd() });
try {
  const { program, parsedCommandLine } = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(
    config,
  )!;
  const errors = [
    ...program.getConfigFileParsingDiagnostics(),
    ...program.getProgramDiagnostics(),
    ...parsedCommandLine.fileNames.flatMap((file) => [
      ...program.getSyntacticDiagnostics(file),
      ...program.getSemanticDiagnostics(file),
    ]),
  ];
  for (const error of errors) console.log(`${placeOf(error)}: error TS${error.code}: ${textOf(error)}`);
  if (errors.length > 0) process.exitCode = 1;
} finally {
  api.close();
}

function placeOf({ fileName, pos }: Diagnostic): string {
  if (fileName === undefined) return config;
  return `${fileName}:${readFileSync(fileName, "utf8").slice(0, pos).split("\n").length}`;
}

function textOf({ text, messageChain = [] }: Diagnostic): string {
  return [text, ...messageChain.map(textOf)].join("\n  ");
}
