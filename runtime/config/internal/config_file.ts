/**
 * Reads the config file, and the key and certificate files that flags name.
 *
 * @module
 */

import type { Written } from "./setting_source.ts";
import { isObject, shown } from "../../base/model/record/record.ts";
import type { Platform } from "../../base/system/platform.ts";
import { StartError } from "../../base/system/start_error.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import type { ConfigContent } from "../config_formats.ts";
import { FLAGS } from "./flag_table.ts";
import { type FlagKind, type Given, given, isList, kindOf } from "./flag_values.ts";
import type { PluginCatalog } from "../plugin_catalog.ts";
import { UsageError } from "./usage_error.ts";

/** The entries of a config file, by flag name. They have not been validated yet. */
export type Config = ReadonlyMap<string, ConfigEntry>;

interface ConfigEntry {
  readonly value: unknown;
  readonly from: string;
}

/** Reads the local files that `--config_file` names. A later file overrides an earlier file, flag by flag. */
export async function readConfig(
  config: Given,
  { platform, environment }: { readonly platform: Platform; readonly environment: string | undefined },
): Promise<Config> {
  const { configFiles, parseConfig } = await import("../config_formats.ts");
  const configs: Config[] = [];
  for (const { path, kind } of configFiles(config.values.join(","), environment)) {
    if (kind === "url" || kind === "overlay" && await platform.files?.stat(path) === undefined) continue;
    const fileDescription = `the file ${path} (${config.from})`;
    configs.push(
      entriesOf(
        await parseConfig(await readFile(path, { platform, what: fileDescription }), {
          path,
          what: fileDescription,
        }),
        path,
      ),
    );
  }
  return new Map(configs.flatMap((entries) => [...entries]));
}

function entriesOf(values: ConfigContent, path: string): Config {
  const entries = new Map<string, ConfigEntry>();
  for (const [key, value] of Object.entries(values)) {
    const flagName = key.replaceAll("-", "_");
    const sourceText = `"${key}" in ${path}`;
    if (entries.has(flagName)) throw new UsageError(`${sourceText} is there twice`);
    if (flagName === "config_file") {
      throw new UsageError(`${sourceText} cannot be: a file names no other; leave it out`);
    }
    if (value !== null) entries.set(flagName, { value, from: sourceText });
  }
  return entries;
}

/**
 * Returns an entry of a config file that has not been validated yet, or `undefined` if the entry is missing or is not a
 * string.
 */
export function textIn(content: Config | undefined, name: string): Written | undefined {
  const entry = content?.get(name);
  return typeof entry?.value === "string" ? { value: entry.value, from: entry.from } : undefined;
}

/** Checks that each entry is a flag or a section, and that its value has the right type. */
export function checkConfig(content: Config, { flags }: PluginCatalog): Map<string, Given> {
  const flagValues = new Map<string, Given>();
  for (const [name, entry] of content) {
    const { value, from } = entry;
    const pluginFlag = flags.get(name);
    const flag = pluginFlag !== undefined
      ? { kind: kindOf(pluginFlag.flag) }
      : Object.hasOwn(FLAGS, name)
      ? FLAGS[name]
      : undefined;
    if (flag === undefined) {
      if (isSection(name, value)) continue;
      throw new UsageError(unknownEntryMessage(from, name, [...Object.keys(FLAGS), ...flags.keys()]));
    }
    // Accept a section that has the name of a flag marked `yields`: an existing program may have used the name before
    // muon added the flag.
    if (pluginFlag === undefined && FLAGS[name]!.yields && isSection(name, value)) continue;
    flagValues.set(name, { values: configValues(flag, entry), from });
  }
  return flagValues;
}

/**
 * Whether an entry is a section, which holds the settings of a `config(name, schema)`. Any object is a section, unless
 * its name looks like a mistake for a flag that takes an object.
 */
function isSection(name: string, value: unknown): boolean {
  const isTypo = name === "settings" || didYouMean(name, ["server_metadata"]) !== "";
  return typeof value === "object" && !Array.isArray(value) && !isTypo;
}

/** The kinds of flag that take a number or a boolean. All others need a string. */
const SCALAR_KINDS: readonly FlagKind[] = [
  "boolean",
  "parts",
  "ejection",
  "number",
  "count",
  "positive",
  "duration",
  "period",
  "retention",
  "interval",
  "subset",
];

function configValues(flag: { readonly kind: FlagKind }, { value, from }: ConfigEntry): readonly string[] {
  if ((flag.kind === "pairs" || flag.kind === "routes") && isObject(value)) {
    return Object.entries(value).map(([key, inner]) => {
      if (inner === null || typeof inner === "string") return `${key}=${inner ?? ""}`;
      throw new UsageError(`"${key}" of ${from} must be a string: write it in quotes`);
    });
  }
  if (typeof value === "string") return given(flag, value, from).values;
  if (typeof value !== "object") {
    if (SCALAR_KINDS.includes(flag.kind)) return [String(value)];
    // Do not convert the value: the parser has made 1.1 of the version 1.10.
    throw new UsageError(`${from} must be a string: write it in quotes`);
  }
  const acceptsArray = isList(flag.kind) && flag.kind !== "pairs" || flag.kind === "parts";
  if (acceptsArray && Array.isArray(value) && value.every((each) => typeof each === "string")) return value;
  const expectedText = flag.kind === "pairs"
    ? "an object of strings"
    : acceptsArray
    ? "a string or an array of strings"
    : "a string, a number, true or false";
  throw new UsageError(`${from} must be ${expectedText}: current value is ${shown(value)}`);
}

function unknownEntryMessage(entryDescription: string, word: string, words: readonly string[]): string {
  return `Unknown ${entryDescription}${didYouMean(word, words) || "."} There are ${words.join(", ")}`;
}

/** Reads a PEM file with keys or certificates. */
export async function readPem(
  path: string,
  { platform, from }: { readonly platform: Platform; readonly from: string },
): Promise<string> {
  const bytes = await readFile(path, { platform, what: `the file ${path} (${from})` });
  const { fileText } = await import("../../base/util/text_file.ts");
  const notPemError = (reason: string) => new StartError(`The file ${path} (${from}) is not PEM: ${reason}`);
  const pem = fileText(bytes, () => notPemError("it is not UTF-8"));
  if (pem.includes("-----BEGIN ")) return pem;
  throw notPemError("it has no line -----BEGIN …-----");
}

async function readFile(
  path: string,
  { platform, what: fileDescription }: { readonly platform: Platform; readonly what: string },
): Promise<Uint8Array> {
  const bytes = await platform.files?.read(path).catch((cause: Error) => {
    throw new StartError(`Cannot read ${fileDescription}: ${cause.message}`, { cause });
  });
  if (bytes === undefined) throw new StartError(`Cannot read ${fileDescription}: there is none`);
  return bytes;
}
