/**
 * Reads the config file, and the key and certificate files that flags name.
 *
 * @module
 */

import type { Platform } from "../system/platform.ts";
import { StartError } from "../system/start_error.ts";
import { text } from "../util/bytes.ts";
import { didYouMean } from "../util/suggest.ts";
import { kindOf } from "./check_flags.ts";
import type { Written } from "./choices.ts";
import { FLAGS } from "./flag_table.ts";
import { type FlagKind, type Given, given, isList } from "./flag_values.ts";
import type { PluginCatalog } from "./plugin_catalog.ts";
import { UsageError } from "./usage_error.ts";

/** The entries of a config file by flag, not checked yet. */
export type Config = ReadonlyMap<string, { readonly value: unknown; readonly from: string }>;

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

function entriesOf(content: object, path: string): Config {
  const found = new Map<string, { readonly value: unknown; readonly from: string }>();
  for (const [key, value] of Object.entries(content)) {
    const name = key.replaceAll("-", "_");
    const from = `"${key}" in ${path}`;
    if (found.has(name)) throw new UsageError(`${from} is there twice`);
    if (name === "config_file") {
      throw new UsageError(`${from} cannot be: a file names no other; leave it out`);
    }
    if (value !== null) found.set(name, { value, from });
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
  for (const [name, { value, from }] of content) {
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
    found.set(name, { values: configValues(flag, value, from), from });
  }
  return found;
}

/** Whether an entry holds the settings of a `config(name, schema)`: an object, and not a misspelled flag that takes one. */
function isSection(name: string, value: unknown): boolean {
  const isTypo = name === "settings" || didYouMean(name, ["server_metadata"]) !== "";
  return typeof value === "object" && !Array.isArray(value) && !isTypo;
}

function configValues(flag: { readonly kind: FlagKind }, value: unknown, from: string): readonly string[] {
  if (flag.kind === "pairs" && typeof value === "object" && value !== null && !Array.isArray(value)) {
    return Object.entries(value).map(([key, inner]) => `${key}=${inner}`);
  }
  if (typeof value === "string" || typeof value === "number" || typeof value === "boolean") {
    return given(flag, String(value), from).values;
  }
  const several = isList(flag.kind) && flag.kind !== "pairs";
  if (several && Array.isArray(value) && value.every((each) => typeof each === "string")) return value;
  const wanted = flag.kind === "pairs"
    ? "an object of strings"
    : several
    ? "a string or an array of strings"
    : "a string, a number, true or false";
  throw new UsageError(`${from} must be ${wanted}: current value is ${JSON.stringify(value)}`);
}

function unknown(what: string, word: string, words: readonly string[]): string {
  return `Unknown ${what}${didYouMean(word, words) || "."} There are ${words.join(", ")}`;
}

/** Reads a PEM file with keys or certificates. */
export async function readPem(
  path: string,
  { platform, from }: { readonly platform: Platform; readonly from: string },
): Promise<string> {
  const pem = text(await readFile(path, { platform, what: `the file ${path} (${from})` }));
  if (!pem.includes("-----BEGIN ")) {
    throw new StartError(`The file ${path} (${from}) is not PEM: it has no line -----BEGIN …-----`);
  }
  return pem;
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
