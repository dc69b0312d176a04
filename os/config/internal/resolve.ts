/**
 * Merges layers and environment variables into validated settings, and finds the source of each setting.
 *
 * @module
 */

import { typeOf } from "../../../runtime/codec/codec.ts";
import { refuseMisspelt } from "../../../runtime/config/values.ts";
import { Shape } from "../../../runtime/base/schema/json_shape.ts";
import { runSchema } from "../../../runtime/base/schema/rejections.ts";
import {
  jsonSchema,
  type StandardIssue,
  type StandardResult,
  type StandardSchemaV1,
} from "../../../runtime/base/schema/schema.ts";
import { deepFreeze, isPlainObject } from "../../shared/freeze.ts";
import { convertSettings, SETTING_CONVERSIONS, type SettingConversion } from "./conversions.ts";
import { refuseMisspeltKeys } from "./misspelt_keys.ts";
import type { Layer } from "./sources.ts";
import { isEqual, isWithin, jsonOrText, leaves, merge, type Tree, treeOf } from "../tree.ts";

/** Settings that have passed the schema. */
export interface ResolvedSettings {
  /** What the schema returned, frozen. */
  readonly value: unknown;
  /** What the schema was given. */
  readonly input: Tree;
  /** The source of each setting, by path. */
  readonly sources: Readonly<Record<string, string>>;
  /** Settings that the schema dropped, each with its source. They are probably misspelled. */
  readonly unknown: readonly string[];
}

/** What a config is resolved with, besides its layers. */
export interface ConfigDeclaration {
  /** The config's name. */
  readonly name: string;
  /** The config's schema. */
  readonly schema: StandardSchemaV1;
  /** Returns the environment variables with a prefix. */
  variables(prefix: string): Readonly<Record<string, string>>;
}

/**
 * Merges layers, then the variables, and checks the result.
 *
 * @throws {Error} If the merged settings do not fit the schema. The message names the source of each wrong setting.
 * @throws {StartError} If the name of a variable, or a key of a file, is misspelt.
 */
export async function resolveSettings(
  layers: readonly Layer[],
  declaration: ConfigDeclaration,
): Promise<ResolvedSettings> {
  const { name, schema } = declaration;
  const inputJsonSchema = jsonSchema(schema, "input").schema;
  const variables = variablesOf(declaration, merge(namesIn(inputJsonSchema), mergeAll(layers)));
  const shape = Shape.of(inputJsonSchema);
  const isMessage = typeOf(schema) !== undefined;
  const conversionsByPath = new Map<string, SettingConversion>();
  let lastValidation: { readonly input: Tree; readonly result: StandardResult<unknown> } | undefined;
  const tryResolve = async (pathsAsText: readonly string[]) => {
    const rawLayers: Layer[] = [
      ...layers,
      ...variables.map(({ source, keys, text }) => {
        const isText = pathsAsText.some((path) => isWithin(path, keys.join(".")));
        const value = isText ? text : jsonOrText(text);
        const written = typeof value === "string" || typeof value === "object" ? value : text.trim();
        return { source, values: treeOf(keys, value), written: treeOf(keys, written) };
      }),
    ];
    const convertedLayers = rawLayers.map((layer) => ({
      ...layer,
      values: convertSettings(layer.values, {
        written: layer.written,
        source: layer.source,
        shape,
        chosen: conversionsByPath,
        isMessage,
      }) as Tree,
    }));
    const input = mergeAll(convertedLayers);
    if (lastValidation === undefined || !isEqual(input, lastValidation.input)) {
      // Merge again to give the schema its own copy, because some schema libraries modify their input.
      lastValidation = { input, result: await runSchema(schema, mergeAll(convertedLayers)) };
    }
    return { all: convertedLayers, result: lastValidation.result };
  };
  let { all: convertedLayers, result } = await tryResolve([]);
  const firstIssues = result.issues ?? [];
  for (const conversion of SETTING_CONVERSIONS) {
    if (result.issues === undefined) break;
    for (const issue of result.issues) conversionsByPath.set(pathOf(issue), conversion);
    ({ all: convertedLayers, result } = await tryResolve([]));
  }
  // Retry with the refused variables as plain text: `SHOP_KEY={"a":1}` parses as a JSON object, but the schema may want
  // a string.
  if (result.issues !== undefined && variables.length > 0) {
    const paths = result.issues.map(pathOf);
    for (const path of paths) conversionsByPath.delete(path);
    const textAttempt = await tryResolve(paths);
    if (textAttempt.result.issues === undefined) ({ all: convertedLayers, result } = textAttempt);
  }
  const input = mergeAll(convertedLayers);
  const sourcesByPath = originsOf(convertedLayers, input);
  const sourceOf = (path: string) =>
    sourcesByPath.get(path) ??
      [...sourcesByPath].findLast(([other]) => isWithin(path, other) || isWithin(other, path))?.[1];
  if (result.issues !== undefined) {
    const problems = result.issues.slice(0, 5).map((issue) => {
      const path = pathOf(issue);
      const { message } = firstIssues.find((first) => pathOf(first) === path) ?? issue;
      return path === ""
        ? message
        : `${path}: ${withoutValue(message, leaves(input).get(path))} (${sourceOf(path) ?? "not set"})`;
    });
    // Suspect every source if an issue has no path, because it may come from any setting.
    const suspectSources = result.issues.map(pathOf).flatMap((path) =>
      path === "" ? [...sourcesByPath.values()] : sourceOf(path) ?? []
    );
    const advice = layers.filter(({ source }) =>
      suspectSources.some((suspect) => suspect === source || suspect.startsWith(`${source},`))
    ).flatMap((
      layer,
    ) => layer.advice ?? []);
    for (const path of result.issues.slice(0, 5).map(pathOf)) {
      const field = path.split(".").reduce<Shape | undefined>(
        (outer, key) => outer?.field(key) ?? outer?.others,
        shape,
      );
      const isText = field?.types.has("string") && field.types.size === (field.types.has("null") ? 2 : 1);
      if (isText && typeof leaves(input).get(path) === "number" && sourceOf(path)?.startsWith("kv ")) {
        advice.push(`${path} takes a text, so quote it: muon config set ${name} ${path}='"…"'`);
      }
    }
    const missingPaths = result.issues.slice(0, 5).map(pathOf).filter((path) =>
      path !== "" && !sourceOf(path)
    );
    if (missingPaths.length > 0) {
      advice.push(
        `In the environment, set ${missingPaths.map((path) => variableOf(name, path)).join(" and ")}`,
      );
    }
    throw new Error(
      [`The config ${name} does not fit its schema: ${problems.join("; ")}`, ...advice].join(". "),
    );
  }
  const paths = [...leaves(result.value).keys()].filter((path) => !path.endsWith("$typeName"));
  const overlapsAny = (list: readonly string[], path: string) =>
    list.some((other) => isWithin(path, other) || isWithin(other, path));
  const schemaPaths = [...leaves(namesIn(inputJsonSchema)).keys()];
  const sources = new Map(
    paths.map((
      path,
    ) => [
      path,
      sourceOf(path) ?? (schemaPaths.length === 0 || overlapsAny(schemaPaths, path) ? "default" : "computed"),
    ]),
  );
  const isUnknown = (path: string) => !overlapsAny(paths, path) && !overlapsAny(schemaPaths, path);
  for (const layer of convertedLayers) {
    refuseMisspeltKeys(layer, { name, names: namesIn(inputJsonSchema), isUnknown });
  }
  const variablePaths = variables.map(({ keys }) => keys.join("."));
  refuseMisspelt(
    variables.filter(({ keys }) => isUnknown(keys.join("."))).map(({ variable }) => variable),
    schemaPaths.filter((path) => !variablePaths.includes(path)).map((path) => variableOf(name, path)),
    variableOf(name, ""),
  );
  return {
    value: deepFreeze(result.value),
    input,
    sources: Object.freeze(Object.fromEntries(sources)),
    unknown: [...sourcesByPath].filter(([path]) => !sources.has(path) && isUnknown(path))
      .map(([path, source]) => `${path} (${source})`),
  };
}

function mergeAll(layers: readonly Layer[]): Tree {
  return layers.reduce<Tree>((merged, { values }) => merge(merged, values), {});
}

/** For each path of the merged tree, returns the name of the last layer that set it, with the author if known. */
function originsOf(layers: readonly Layer[], merged: Tree): ReadonlyMap<string, string> {
  const presentSettings = leaves(merged);
  return new Map(
    layers.flatMap(({ source, values, authors = {} }) =>
      [...leaves(values).keys()].filter((path) => presentSettings.has(path))
        .map((path) =>
          [path, Object.hasOwn(authors, path) ? `${source}, by ${authors[path]}` : source] as const
        )
    ),
  );
}

/** Returns the property names in a JSON Schema as a tree. */
function namesIn({ properties }: Tree): Tree {
  return Object.fromEntries(
    Object.entries(Object(properties)).map((
      [key, inner],
    ) => [key, isPlainObject(inner) && "properties" in inner ? namesIn(inner) : true]),
  );
}

/**
 * Returns a config's environment variables, each with the path that it sets. `SHOP_DISCOUNT__MAX_RATE` sets
 * `discount.maxRate` of `shop`, or `discount.max_rate` if `knownNames` has that name.
 */
function variablesOf({ name, variables }: ConfigDeclaration, knownNames: Tree) {
  const prefix = variableOf(name, "");
  const environment = variables(prefix);
  const normalizeKey = (key: string) => key.replaceAll(/[._-]/g, "").toLowerCase();
  // Sort the variables, so that `SHOP_A__B` overrides `SHOP_A`.
  return Object.keys(environment).sort().map((variable) => {
    let level = knownNames;
    const keys = variable.slice(prefix.length).split("__").map((part) => {
      const key = Object.keys(level).find((key) => normalizeKey(key) === normalizeKey(part)) ??
        part.toLowerCase().replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
      level = Object(level[key]);
      return key;
    });
    return { variable, source: `variable ${variable}`, keys, text: environment[variable]! };
  });
}

/** Returns the name of the environment variable that sets a path of a config. */
function variableOf(config: string, path: string): string {
  const keys = path.replaceAll(/(?<=[a-z\d])(?=[A-Z])/g, "_").replaceAll(".", "__");
  return `${config}_${keys}`.replaceAll(/[.-]/g, "_").toUpperCase();
}

function pathOf({ path = [] }: StandardIssue): string {
  return Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
}

/**
 * Removes a quoted string value from an error message. Some schema libraries quote the wrong value, which may be a
 * secret.
 */
function withoutValue(message: string, value: unknown): string {
  return typeof value === "string" ? message.replaceAll(`"${value}"`, "a string") : message;
}
