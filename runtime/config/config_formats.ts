/**
 * Which files `--config_file` names, and their formats: JSON, YAML and TOML.
 *
 * @module
 */

import type { Scalar } from "yaml";
import { messageOf } from "../model/errors.ts";
import { isObject } from "../model/record/record.ts";
import { loadPackage, rethrow } from "../system/packages.ts";
import { fileJson, pastedIn, settingsText } from "../util/text_file.ts";
import { UsageError } from "./usage_error.ts";

/** A config file. */
export interface ConfigFile {
  /** Its path or URL. */
  readonly path: string;
  /** `overlay`: the file of an environment, which may be missing. */
  readonly kind: "file" | "overlay" | "url";
}

/**
 * Returns the files of a comma-separated list. A later one overrides an earlier one.
 *
 * @param environment With `production`, `app.production.json` follows `app.json`.
 */
export function configFiles(list: string, environment: string | undefined): readonly ConfigFile[] {
  return list.split(",").map((path) => path.trim()).filter((path) => path !== "").flatMap(
    (path): ConfigFile[] => {
      if (/^https?:\/\//i.test(path)) return [{ path, kind: "url" }];
      if (!environment) return [{ path, kind: "file" }];
      const overlay = path.replace(/(?:\.\w+)?$/, (extension) => `.${environment}${extension}`);
      return [{ path, kind: "file" }, { path: overlay, kind: "overlay" }];
    },
  );
}

/**
 * What a file says. A parser decides on types before muon knows which are wanted, so there are two readings: `1.10` is
 * a number in `values`, and text in `texts`.
 */
export interface ConfigContent {
  /** The values, with the types of the format. An integer beyond 2⁵³ is a `bigint`. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The same, with numbers and booleans as the text that was typed. */
  readonly texts: Readonly<Record<string, unknown>>;
}

/** The two readings of any value. */
type Readings = readonly [values: unknown, texts: unknown];

/**
 * Parses a config file. Its extension chooses the format; the default is JSON.
 *
 * @param file `what` names it in errors, which quote nothing of it: it may contain secrets.
 * @throws {UsageError} If it is not an object in that format.
 * @throws {StartError} If the package for the format is not installed.
 */
export async function parseConfig(
  bytes: Uint8Array,
  { path, what }: { readonly path: string; readonly what: string },
): Promise<ConfigContent> {
  const unreadable = (why: string) => new UsageError(`Cannot read ${what}: ${why}`);
  const format = /\.ya?ml$/i.test(path) ? "YAML" : /\.toml$/i.test(path) ? "TOML" : "JSON";
  const parse = await parserOf(format, `Reading ${what}`);
  const text = settingsText(bytes, unreadable);
  let readings: Readings;
  try {
    readings = parse(text);
  } catch (error) {
    throw unreadable(`it is not ${format}: ${messageOf(error)}`);
  }
  const [values, texts] = readings;
  if (isObject(values) && isObject(texts)) return { values, texts };
  throw unreadable(`it must be an object of flags, as { "registry": "memory" }, and sections of settings`);
}

async function parserOf(
  format: "JSON" | "YAML" | "TOML",
  neededBy: string,
): Promise<(text: string) => Readings> {
  if (format === "JSON") return readingsOfJson;
  if (format === "YAML") {
    const yaml: typeof import("yaml") = await loadPackage("yaml", {
      neededBy,
      load: async () => {
        try {
          return await import("yaml");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    return (text) => readingsOfYaml(text, yaml);
  }
  const toml: typeof import("smol-toml") = await loadPackage("smol-toml", {
    neededBy,
    load: async () => {
      try {
        return await import("smol-toml");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return (text) => readingsOfToml(text, toml);
}

/**
 * Returns both readings of JSON.
 *
 * @throws {SyntaxError} If it is not JSON.
 */
export function readingsOfJson(text: string): Readings {
  const asTyped = (_: string, value: unknown, context?: { readonly source?: string }) =>
    typeof value === "number" || typeof value === "boolean" ? context?.source ?? String(value) : value;
  return [fileJson(text), JSON.parse(text, asTyped)];
}

const YAML_MISTAKES: Readonly<Record<string, string>> = {
  BAD_DQ_ESCAPE: "a backslash that must be doubled",
  BAD_INDENT: "a wrong indentation, or a bracket that is not closed",
  BAD_SCALAR_START: "a value that needs quotes",
  BLOCK_AS_IMPLICIT_KEY: "a wrong indentation, or a value with a colon that needs quotes",
  DUPLICATE_KEY: "a name that is there twice",
  MISSING_CHAR: "a quote, colon or space too few",
  MULTIPLE_DOCS: "the start of a second document",
  TAB_AS_INDENT: "a tab as indentation",
  TAG_RESOLVE_FAILED: "a value that begins with ! and needs quotes",
};

function readingsOfYaml(
  text: string,
  { LineCounter, parseDocument, visit }: typeof import("yaml"),
): Readings {
  const lineCounter = new LineCounter();
  const mistake = (at: number, what: string) => mistakeIn(text, { line: lineCounter.linePos(at).line, what });
  // At other levels, the package prints warnings with their lines.
  const document = parseDocument(text, { merge: true, intAsBigInt: true, logLevel: "error", lineCounter });
  const [problem] = [...document.errors, ...document.warnings.filter(({ code }) => code in YAML_MISTAKES)];
  if (problem !== undefined) throw mistake(problem.pos[0], YAML_MISTAKES[problem.code] ?? "a mistake");
  const typed: Scalar[] = [];
  visit(document, {
    Alias(_, alias) {
      if (alias.resolve(document) !== undefined) return;
      throw mistake(alias.range![0], "a value that begins with * and names no anchor");
    },
    Scalar(role, scalar) {
      const { value, source } = scalar;
      if (typeof value !== "number" && typeof value !== "bigint" && typeof value !== "boolean") return;
      if (role === "key") scalar.value = source;
      else typed.push(scalar);
      if (typeof scalar.value === "bigint" && Number.isSafeInteger(Number(value))) {
        scalar.value = Number(value);
      }
    },
  });
  const values = document.toJS() ?? {};
  for (const scalar of typed) scalar.value = scalar.source;
  return [values, document.toJS() ?? {}];
}

/** A comment, a string, or a number after `=`, `[` or `,` that is no part of a name. */
const TOML_TOKEN =
  /#.*|"""(?:\\[^]|[^\\])*?"{3,5}|'''[^]*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|^[ \t]*\[\[?[\w. -]+\]\]?[ \t]*$|(?<=[=[,\s])([+-]?\d[\w.+-]*|true|false)(?=[ \t]*(?:[,\]}#]|$))/gm;

function readingsOfToml(text: string, { parse }: typeof import("smol-toml")): Readings {
  try {
    // The package does not keep what was typed, so it reads the text again with the numbers in quotes.
    const quoted = text.replace(TOML_TOKEN, (token, typed) => typed === undefined ? token : `"${typed}"`);
    return [parse(text, { integersAsBigInt: "asNeeded" }), parse(quoted, { integersAsBigInt: "asNeeded" })];
  } catch (error) {
    // Only the lines after the first quote the file.
    const [reason] = messageOf(error).replace("Invalid TOML document: ", "").split("\n");
    throw mistakeIn(text, { line: Object(error).line, what: `a mistake: ${reason}` });
  }
}

function mistakeIn(
  text: string,
  { line, what }: { readonly line: number; readonly what: string },
): SyntaxError {
  return new SyntaxError(`line ${line} has ${pastedIn(text.split("\n")[line - 1] ?? "") ?? what}`);
}
