/**
 * Lists the files that `--config_file` names, and parses their formats: JSON, YAML and TOML.
 *
 * @module
 */

import { messageOf } from "../base/model/errors.ts";
import { isObject } from "../base/model/record/record.ts";
import { loadPackage, rethrow } from "../base/system/packages.ts";
import { fileJson, fileText } from "../base/util/text_file.ts";
import { UsageError } from "./internal/usage_error.ts";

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

/** The content of a config file, with the types of its format. An integer beyond 2⁵³ is a `bigint`. */
export type ConfigContent = Readonly<Record<string, unknown>>;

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
  let content: unknown;
  if (format === "JSON") content = fileJson(bytes, unreadableError);
  else {
    const parse = await parserOf(format, `Reading ${what}`);
    const text = fileText(bytes, unreadableError);
    try {
      content = parse(text);
    } catch (error) {
      throw unreadableError(`it is not ${format}: ${messageOf(error)}`);
    }
  }
  if (isObject(content)) return content;
  throw unreadableError(
    `it must be an object of flags, as { "registry": "memory" }, and sections of settings`,
  );
}

async function parserOf(format: "YAML" | "TOML", neededBy: string): Promise<(text: string) => unknown> {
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
    return (text) => parseYaml(text, yamlPackage);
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
  return (text) => parseToml(text, tomlPackage);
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

function parseYaml(text: string, { LineCounter, parseDocument, visit }: typeof import("yaml")): unknown {
  const lineCounter = new LineCounter();
  const syntaxErrorAt = (offset: number, what: string) =>
    new SyntaxError(`line ${lineCounter.linePos(offset).line} has ${what}`);
  // Keep `logLevel` at "error": at other levels, the `yaml` package prints warnings that quote lines of the file.
  const document = parseDocument(text, { merge: true, intAsBigInt: true, logLevel: "error", lineCounter });
  const [firstYamlError] = [
    ...document.errors,
    ...document.warnings.filter(({ code }) => code in YAML_ERROR_DESCRIPTIONS),
  ];
  if (firstYamlError !== undefined) {
    throw syntaxErrorAt(firstYamlError.pos[0], YAML_ERROR_DESCRIPTIONS[firstYamlError.code] ?? "a mistake");
  }
  visit(document, {
    Alias(_, alias) {
      if (alias.resolve(document) !== undefined) return;
      throw syntaxErrorAt(alias.range![0], "a value that begins with * and names no anchor");
    },
    Scalar(role, scalar) {
      const { value, source } = scalar;
      if (role === "key" && ["number", "bigint", "boolean"].includes(typeof value)) scalar.value = source;
      else if (typeof value === "bigint" && Number.isSafeInteger(Number(value))) scalar.value = Number(value);
    },
  });
  return document.toJS() ?? {};
}

function parseToml(text: string, { parse }: typeof import("smol-toml")): unknown {
  try {
    return parse(text, { integersAsBigInt: "asNeeded" });
  } catch (error) {
    // Use only the first line of the error message: the other lines quote the file, which may contain secrets.
    const [reason] = messageOf(error).replace("Invalid TOML document: ", "").split("\n");
    throw new SyntaxError(`line ${Object(error).line} has a mistake: ${reason}`);
  }
}
