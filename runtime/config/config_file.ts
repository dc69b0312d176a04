/**
 * Reads the config file, and the key and certificate files that flags name.
 *
 * @module
 */

import { isObject, shown } from "../model/record/record.ts";
import type { Platform } from "../system/platform.ts";
import { StartError } from "../system/start_error.ts";
import { didYouMean } from "../util/suggest.ts";
import { kindOf } from "./check_flags.ts";
import type { Written } from "./choices.ts";
import type { ConfigContent } from "./config_formats.ts";
import { FLAGS } from "./flag_table.ts";
import { type FlagKind, type Given, given, isList } from "./flag_values.ts";
import type { PluginCatalog } from "./plugin_catalog.ts";
import { UsageError } from "./usage_error.ts";

/** The entries of a config file by flag, not checked yet. */
export type Config = ReadonlyMap<string, Entry>;

interface Entry {
  readonly value: unknown;
  /** The value with its numbers as they were typed. */
  readonly typed: unknown;
  readonly from: string;
}

/** Reads the local files that `--config_file` names. A later one overrides an earlier one, flag by flag. */
export async function readConfig(
  config: Given,
  { platform, environment }: { readonly platform: Platform; readonly environment: string | undefined },
): Promise<Config> {
  const { configFiles, parseConfig } = await import("./config_formats.ts");
  const all: Config[] = [];
  for (const { path, kind } of configFiles(config.values.join(","), environment)) {
    if (kind === "url" || kind === "overlay" && await platform.files?.stat(path) === undefined) continue;
    const what = `the file ${path} (${config.from})`;
    all.push(entriesOf(await parseConfig(await readFile(path, { platform, what }), { path, what }), path));
  }
  return new Map(all.flatMap((entries) => [...entries]));
}

function entriesOf({ values, texts }: ConfigContent, path: string): Config {
  const found = new Map<string, Entry>();
  for (const [key, value] of Object.entries(values)) {
    const name = key.replaceAll("-", "_");
    const from = `"${key}" in ${path}`;
    if (found.has(name)) throw new UsageError(`${from} is there twice`);
    if (name === "config_file") {
      throw new UsageError(`${from} cannot be: a file names no other; leave it out`);
    }
    if (value !== null) found.set(name, { value, typed: texts[key], from });
  }
  return found;
}

/** Returns the text of an entry that is not checked yet. */
export function textIn(content: Config | undefined, name: string): Written | undefined {
  const found = content?.get(name);
  return typeof found?.value === "string" ? { value: found.value, from: found.from } : undefined;
}

/** Checks that each entry is a flag or a section, and that its value has the right type. */
export function checkConfig(content: Config, { flags }: PluginCatalog): Map<string, Given> {
  const found = new Map<string, Given>();
  for (const [name, entry] of content) {
    const { value, from } = entry;
    const plugin = flags.get(name);
    const flag = plugin !== undefined
      ? { kind: kindOf(plugin.flag) }
      : Object.hasOwn(FLAGS, name)
      ? FLAGS[name]
      : undefined;
    if (flag === undefined) {
      if (isSection(name, value)) continue;
      throw new UsageError(unknown(from, name, [...Object.keys(FLAGS), ...flags.keys()]));
    }
    // A released program may have a section with the name of a newer flag.
    if (plugin === undefined && FLAGS[name]!.yields && isSection(name, value)) continue;
    found.set(name, { values: configValues(flag, entry), from });
  }
  return found;
}

/** Whether an entry holds the settings of a `config(name, schema)`: an object, and not a misspelled flag that takes one. */
function isSection(name: string, value: unknown): boolean {
  const isTypo = name === "settings" || didYouMean(name, ["server_metadata"]) !== "";
  return typeof value === "object" && !Array.isArray(value) && !isTypo;
}

/** Flags for which the format says what a number means: `1_000` in TOML, `0x10` in YAML. */
const NUMERIC: readonly FlagKind[] = [
  "number",
  "count",
  "positive",
  "duration",
  "period",
  "interval",
  "subset",
];

function configValues(flag: { readonly kind: FlagKind }, { value, typed, from }: Entry): readonly string[] {
  if ((flag.kind === "pairs" || flag.kind === "routes") && isObject(typed)) {
    return Object.entries(typed).map(([key, inner]) => {
      if (!isObject(inner)) return `${key}=${inner ?? ""}`;
      throw new UsageError(`${from} must be an object of strings, and "${key}" has none`);
    });
  }
  if (typeof typed === "string") {
    const isParsed = typeof value === "boolean" ? flag.kind !== "text" : NUMERIC.includes(flag.kind);
    return given(flag, isParsed ? String(value) : typed, from).values;
  }
  const several = isList(flag.kind) && flag.kind !== "pairs";
  if (several && Array.isArray(value) && value.every((each) => typeof each === "string")) return value;
  const wanted = flag.kind === "pairs"
    ? "an object of strings"
    : several
    ? "a string or an array of strings"
    : "a string, a number, true or false";
  throw new UsageError(`${from} must be ${wanted}: current value is ${shown(value)}`);
}

function unknown(what: string, word: string, words: readonly string[]): string {
  return `Unknown ${what}${didYouMean(word, words) || "."} There are ${words.join(", ")}`;
}

/** Reads a PEM file with keys or certificates. */
export async function readPem(
  path: string,
  { platform, from }: { readonly platform: Platform; readonly from: string },
): Promise<string> {
  const bytes = await readFile(path, { platform, what: `the file ${path} (${from})` });
  const { looseFileText } = await import("../util/text_file.ts");
  try {
    const pem = looseFileText(bytes);
    if (pem.includes("-----BEGIN ")) return pem;
  } catch {
    // A binary file, such as DER, gets the same error as any other text.
  }
  throw new StartError(`The file ${path} (${from}) is not PEM: it has no line -----BEGIN …-----`);
}

async function readFile(
  path: string,
  { platform, what }: { readonly platform: Platform; readonly what: string },
): Promise<Uint8Array> {
  const bytes = await platform.files?.read(path).catch((cause: Error) => {
    throw new StartError(`Cannot read ${what}: ${cause.message}`, { cause });
  });
  if (bytes === undefined) throw new StartError(`Cannot read ${what}: there is none`);
  return bytes;
}
