/**
 * A command's section in the `muon.json` of the working directory, such as `{ "dev": { "files": ["main.ts"] } }`. Only
 * that folder's file counts, so paths in the section mean the same as on the command line.
 *
 * @module
 */

import process from "node:process";
import type { OwnFlags } from "../../plugin.ts";
import { variableOf } from "../../runtime/config/unknown_variables.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { didYouMean } from "../../runtime/util/suggest.ts";
import { FLAGS } from "../../runtime/config/flag_table.ts";
import { UsageError } from "../../runtime/config/usage_error.ts";
import { PROJECT_FILE, projectEntry } from "./project.ts";

/** The key for the command's words. Each other key is a flag. */
const FILES = "files";

/**
 * Adds the flags of a command's section to its arguments, except those that the arguments or variables set.
 *
 * @returns The arguments, and a note for each unknown key. That is no error: a program may have settings of this name.
 * @throws {UsageError} If the file is no JSON.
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
  const known = [
    ...Object.keys(command.flags),
    ...command.serviceFlags,
    ...Object.keys(FLAGS).filter((name) => FLAGS[name]!.mesh),
  ];
  const given = (args.includes("--") ? args.slice(0, args.indexOf("--")) : args)
    .map((word) => /^--([\w-]+)/.exec(word)?.[1]?.replaceAll("-", "_"));
  const added: string[] = [];
  const notes: string[] = [];
  for (const [key, value] of Object.entries(await sectionOf(command.name))) {
    const name = key.replaceAll("-", "_");
    const variables = command.withoutVariables.includes(name)
      ? []
      : [variableOf(name), `MICRO_${name.toUpperCase()}`];
    if (
      name === FILES || value === null || given.includes(name) || variables.some((each) => process.env[each])
    ) continue;
    if (!known.includes(name)) {
      notes.push(
        `"${command.name}.${key}" in ${PROJECT_FILE} is no flag of muon ${command.name}${
          didYouMean(name, [FILES, ...known])
        }`,
      );
      continue;
    }
    const values = isObject(value) && !Array.isArray(value)
      ? Object.entries(value).map((pair) => pair.join("="))
      : [value].flat();
    // A command's own lists have commas, while muon's flags are repeated.
    const texts = command.flags[name]?.type === "string" ? [values.join(",")] : values;
    added.push(...texts.map((text) => `--${name}=${text}`));
  }
  return { args: [...added, ...args], notes };
}

/**
 * Returns the files that a command's section names.
 *
 * @throws {UsageError} If they are no list of texts, or the file is no JSON.
 */
export async function projectFiles(command: string): Promise<readonly string[]> {
  const files = (await sectionOf(command))[FILES] ?? [];
  if (Array.isArray(files) && files.every((file) => typeof file === "string")) return files;
  throw new UsageError(`"${command}.${FILES}" in ${PROJECT_FILE} must be a list, as ["main.ts"]`);
}

async function sectionOf(command: string): Promise<Readonly<Record<string, unknown>>> {
  const section = await projectEntry(PROJECT_FILE, command);
  return isObject(section) ? section as Record<string, unknown> : {};
}
