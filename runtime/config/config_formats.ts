/**
 * Lists the files that `--config_file` names, and parses their formats: JSON, YAML and TOML.
 *
 * @module
 */

import type { Scalar } from "yaml";
import { messageOf } from "../model/errors.ts";
import { isObject } from "../model/record/record.ts";
import { loadPackage, rethrow } from "../system/packages.ts";
import { describePasteArtifact, fileJson, settingsText } from "../util/text_file.ts";
import { UsageError } from "./usage_error.ts";

/** A config file. */
export interface ConfigFile {
  /** The path or URL of the file. */
  readonly path: string;
  /**
   * Whether this is a local file, a URL, or an overlay. An overlay is the variant of a file for one environment, such
   * as `app.production.json`, and may be missing.
   */
  readonly kind: "file" | "overlay" | "url";
}

/**
 * Returns the config files of a comma-separated list, in order. A later file overrides an earlier file.
 *
 * @param environment The name of the environment. With `production`, `app.json` is followed by its overlay
 *   `app.production.json`.
 */
export function configFiles(list: string, environment: string | undefined): readonly ConfigFile[] {
  return list.split(",").map((path) => path.trim()).filter((path) => path !== "").flatMap(
    (path): ConfigFile[] => {
      if (/^https?:\/\//i.test(path)) return [{ path, kind: "url" }];
      if (!environment) return [{ path, kind: "file" }];
      const overlayPath = path.replace(/(?:\.\w+)?$/, (extension) => `.${environment}${extension}`);
      return [{ path, kind: "file" }, { path: overlayPath, kind: "overlay" }];
    },
  );
}

/**
 * The content of a config file, parsed in two ways, because the parser chooses types before muon knows which types it
 * needs. For example, `1.10` is a number in `values`, and a string in `texts`.
 */
export interface ConfigContent {
  /** The values, with the types of the format. An integer beyond 2⁵³ is a `bigint`. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The same values, but with numbers and booleans as the text that is in the file. */
  readonly texts: Readonly<Record<string, unknown>>;
}

/** A value parsed in two ways: with the types of its format, and with numbers and booleans as text. */
type ValuesAndTexts = readonly [values: unknown, texts: unknown];

/**
 * Parses a config file. Its extension chooses the format; the default is JSON.
 *
 * @param file `what` describes the file in error messages. They never quote its content, which may contain secrets.
 * @throws {UsageError} If the content is not an object in that format.
 * @throws {StartError} If the package for the format is not installed.
 */
export async function parseConfig(
  bytes: Uint8Array,
  { path, what }: { readonly path: string; readonly what: string },
): Promise<ConfigContent> {
  const unreadableError = (reason: string) => new UsageError(`Cannot read ${what}: ${reason}`);
  const format = /\.ya?ml$/i.test(path) ? "YAML" : /\.toml$/i.test(path) ? "TOML" : "JSON";
  const parseText = await parserOf(format, `Reading ${what}`);
  const text = settingsText(bytes, unreadableError);
  let valuesAndTexts: ValuesAndTexts;
  try {
    valuesAndTexts = parseText(text);
  } catch (error) {
    throw unreadableError(`it is not ${format}: ${messageOf(error)}`);
  }
  const [values, texts] = valuesAndTexts;
  if (isObject(values) && isObject(texts)) return { values, texts };
  throw unreadableError(
    `it must be an object of flags, as { "registry": "memory" }, and sections of settings`,
  );
}

async function parserOf(
  format: "JSON" | "YAML" | "TOML",
  neededBy: string,
): Promise<(text: string) => ValuesAndTexts> {
  if (format === "JSON") return parseJsonValuesAndTexts;
  if (format === "YAML") {
    const yamlPackage: typeof import("yaml") = await loadPackage("yaml", {
      neededBy,
      load: async () => {
        try {
          return await import("yaml");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    return (text) => parseYamlValuesAndTexts(text, yamlPackage);
  }
  const tomlPackage: typeof import("smol-toml") = await loadPackage("smol-toml", {
    neededBy,
    load: async () => {
      try {
        return await import("smol-toml");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return (text) => parseTomlValuesAndTexts(text, tomlPackage);
}

/**
 * Parses JSON in two ways: with its normal types, and with numbers and booleans as text.
 *
 * @throws {SyntaxError} If it is not JSON.
 */
export function parseJsonValuesAndTexts(text: string): ValuesAndTexts {
  const keepSourceText = (_: string, value: unknown, context?: { readonly source?: string }) =>
    typeof value === "number" || typeof value === "boolean" ? context?.source ?? String(value) : value;
  return [fileJson(text), JSON.parse(text, keepSourceText)];
}

const YAML_ERROR_DESCRIPTIONS: Readonly<Record<string, string>> = {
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

function parseYamlValuesAndTexts(
  text: string,
  { LineCounter, parseDocument, visit }: typeof import("yaml"),
): ValuesAndTexts {
  const lineCounter = new LineCounter();
  const syntaxErrorAt = (offset: number, what: string) =>
    syntaxErrorIn(text, { line: lineCounter.linePos(offset).line, what });
  // Keep `logLevel` at "error": at other levels, the `yaml` package prints warnings that quote lines of the file.
  const document = parseDocument(text, { merge: true, intAsBigInt: true, logLevel: "error", lineCounter });
  const [firstYamlError] = [
    ...document.errors,
    ...document.warnings.filter(({ code }) => code in YAML_ERROR_DESCRIPTIONS),
  ];
  if (firstYamlError !== undefined) {
    throw syntaxErrorAt(firstYamlError.pos[0], YAML_ERROR_DESCRIPTIONS[firstYamlError.code] ?? "a mistake");
  }
  const nonStringScalars: Scalar[] = [];
  visit(document, {
    Alias(_, alias) {
      if (alias.resolve(document) !== undefined) return;
      throw syntaxErrorAt(alias.range![0], "a value that begins with * and names no anchor");
    },
    Scalar(role, scalar) {
      const { value, source } = scalar;
      if (typeof value !== "number" && typeof value !== "bigint" && typeof value !== "boolean") return;
      if (role === "key") scalar.value = source;
      else nonStringScalars.push(scalar);
      if (typeof scalar.value === "bigint" && Number.isSafeInteger(Number(value))) {
        scalar.value = Number(value);
      }
    },
  });
  const values = document.toJS() ?? {};
  for (const scalar of nonStringScalars) scalar.value = scalar.source;
  return [values, document.toJS() ?? {}];
}

/**
 * Matches a TOML comment, string or table header, or a number or boolean that is a value and not part of a key. Only
 * such a value is captured.
 */
const TOML_TOKEN =
  /#.*|"""(?:\\[^]|[^\\])*?"{3,5}|'''[^]*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|^[ \t]*\[\[?[\w. -]+\]\]?[ \t]*$|(?<=[=[,\s])([+-]?\d[\w.+-]*|true|false)(?=[ \t]*(?:[,\]}#]|$))/gm;

function parseTomlValuesAndTexts(text: string, { parse }: typeof import("smol-toml")): ValuesAndTexts {
  try {
    // Parse the text a second time with numbers and booleans in quotes, because `smol-toml` does not keep their
    // original text.
    const textWithQuotedLiterals = text.replace(
      TOML_TOKEN,
      (token, literal) => literal === undefined ? token : `"${literal}"`,
    );
    return [
      parse(text, { integersAsBigInt: "asNeeded" }),
      parse(textWithQuotedLiterals, { integersAsBigInt: "asNeeded" }),
    ];
  } catch (error) {
    // Use only the first line of the error message: the other lines quote the file, which may contain secrets.
    const [reason] = messageOf(error).replace("Invalid TOML document: ", "").split("\n");
    throw syntaxErrorIn(text, { line: Object(error).line, what: `a mistake: ${reason}` });
  }
}

function syntaxErrorIn(
  text: string,
  { line, what }: { readonly line: number; readonly what: string },
): SyntaxError {
  return new SyntaxError(
    `line ${line} has ${describePasteArtifact(text.split("\n")[line - 1] ?? "") ?? what}`,
  );
}
