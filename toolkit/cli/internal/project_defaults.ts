/**
 * Reads a command's section in the `muon.json` of the working directory, such as `{ "dev": { "files": ["main.ts"] } }`.
 * Parent folders are not searched, so paths in the section mean the same as on the command line.
 *
 * @module
 */

import { FLAGS, tokensOf, variableOf } from "../../../runtime/config/settings.ts";
import process from "node:process";
import type { OwnFlags } from "../../../plugin.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { didYouMean } from "../../../runtime/base/util/suggest.ts";
import { UsageError } from "../../../runtime/config/values.ts";
import { PROJECT_FILE } from "../../../runtime/service/project_namespace.ts";
import { readProjectFileValue } from "./project.ts";

/** The key in a command's section that holds its positional arguments. Every other key is a flag. */
const FILES_KEY = "files";

/**
 * Adds the flags from a command's section to its arguments, except flags that the arguments or environment variables
 * already set.
 *
 * @returns The arguments, and a notice for each unknown key. An unknown key is not an error, because the user's program
 *   may have its own settings in a section of this name.
 * @throws {UsageError} If the file is not valid JSON.
 */
export async function withProjectFlags(
  args: readonly string[],
  command: {
    readonly name: string;
    readonly flags: OwnFlags;
    readonly serviceFlags: readonly string[];
    readonly withoutVariables: readonly string[];
  },
): Promise<{ readonly args: readonly string[]; readonly notes: readonly string[] }> {
  const knownFlagNames = [
    ...Object.keys(command.flags),
    ...command.serviceFlags,
    ...Object.keys(FLAGS).filter((flagName) => FLAGS[flagName]!.mesh),
  ];
  const givenFlagNames = tokensOf(args, () => false).map(({ name }) => name);
  const addedArgs: string[] = [];
  const notices: string[] = [];
  for (const [key, value] of Object.entries(await projectSectionOf(command.name))) {
    const flagName = key.replaceAll("-", "_");
    const variableNames = command.withoutVariables.includes(flagName)
      ? []
      : [variableOf(flagName), `MICRO_${flagName.toUpperCase()}`];
    if (
      flagName === FILES_KEY || value === null || givenFlagNames.includes(flagName) ||
      variableNames.some((variable) => process.env[variable])
    ) continue;
    if (!knownFlagNames.includes(flagName)) {
      notices.push(
        `"${command.name}.${key}" in ${PROJECT_FILE} is no flag of muon ${command.name}${
          didYouMean(flagName, [FILES_KEY, ...knownFlagNames])
        }`,
      );
      continue;
    }
    const values = isObject(value) && !Array.isArray(value)
      ? Object.entries(value).map((pair) => pair.join("="))
      : [value].flat();
    // Join a list with commas for a command's own string flag. For muon's general flags, repeat the flag for each
    // value.
    const flagValues = command.flags[flagName]?.type === "string" ? [values.join(",")] : values;
    addedArgs.push(...flagValues.map((flagValue) => `--${flagName}=${flagValue}`));
  }
  return { args: [...addedArgs, ...args], notes: notices };
}

/**
 * Returns the files that a command's section lists.
 *
 * @throws {UsageError} If `files` is not a list of strings, or the file is not valid JSON.
 */
export async function projectFiles(commandName: string): Promise<readonly string[]> {
  const files = (await projectSectionOf(commandName))[FILES_KEY] ?? [];
  if (Array.isArray(files) && files.every((file) => typeof file === "string")) return files;
  throw new UsageError(`"${commandName}.${FILES_KEY}" in ${PROJECT_FILE} must be a list, as ["main.ts"]`);
}

async function projectSectionOf(commandName: string): Promise<Readonly<Record<string, unknown>>> {
  const commandSection = await readProjectFileValue(PROJECT_FILE, commandName);
  return isObject(commandSection) ? commandSection as Record<string, unknown> : {};
}
