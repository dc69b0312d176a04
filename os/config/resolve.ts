/**
 * Turns layers and environment variables into checked settings, and finds who set each.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import { runSchema } from "../../runtime/model/schema/rejections.ts";
import {
  jsonSchema,
  type StandardIssue,
  type StandardResult,
  type StandardSchemaV1,
} from "../../runtime/model/schema/schema.ts";
import { deepFreeze, isPlainObject } from "../freeze.ts";
import { read, type Reading, READINGS } from "./readings.ts";
import type { Layer } from "./sources.ts";
import { isEqual, isWithin, jsonOrText, leaves, merge, type Tree, treeOf } from "./tree.ts";

/** Checked settings. */
export interface Resolved {
  /** What the schema returned, frozen. */
  readonly value: unknown;
  /** What the schema was given. */
  readonly input: Tree;
  /** Who set each path. */
  readonly sources: Readonly<Record<string, string>>;
  /** Settings that the schema dropped, each with its source. They are probably misspelled. */
  readonly unknown: readonly string[];
}

/** What a config is resolved with, besides its layers. */
export interface Declaration {
  /** Its name. */
  readonly name: string;
  /** Its schema. */
  readonly schema: StandardSchemaV1;
  /** Returns the environment variables with a prefix. */
  variables(prefix: string): Readonly<Record<string, string>>;
}

/**
 * Merges layers, then the variables, and checks the result.
 *
 * @throws {Error} If it does not fit the schema. The message names the source of each wrong setting.
 */
export async function resolve(layers: readonly Layer[], declaration: Declaration): Promise<Resolved> {
  const { name, schema } = declaration;
  const described = jsonSchema(schema, "input").schema;
  const variables = variablesOf(declaration, merge(namesIn(described), mergeAll(layers)));
  const shape = Shape.of(described);
  const isMessage = typeOf(schema) !== undefined;
  const chosen = new Map<string, Reading>();
  let tried: { readonly input: Tree; readonly result: StandardResult<unknown> } | undefined;
  const attempt = async (asText: readonly string[]) => {
    const written: Layer[] = [
      ...layers,
      ...variables.map(({ source, keys, text }) => {
        const isText = asText.some((path) => isWithin(path, keys.join(".")));
        const [value, texts] = isText ? [text, text] : jsonOrText(text);
        return { source, values: treeOf(keys, value), texts: treeOf(keys, texts) };
      }),
    ];
    const all = written.map((layer) => ({
      ...layer,
      values: read(layer.values, { texts: layer.texts, shape, chosen, isMessage }) as Tree,
    }));
    const input = mergeAll(all);
    if (tried === undefined || !isEqual(input, tried.input)) {
      // The schema gets a tree of its own, because some libraries write into their input.
      tried = { input, result: await runSchema(schema, mergeAll(all)) };
    }
    return { all, result: tried.result };
  };
  let { all, result } = await attempt([]);
  const wrong = result.issues ?? [];
  for (const reading of READINGS) {
    if (result.issues === undefined) break;
    for (const issue of result.issues) chosen.set(pathOf(issue), reading);
    ({ all, result } = await attempt([]));
  }
  // `SHOP_KEY={"a":1}` is an object in JSON, but the schema may want a string.
  if (result.issues !== undefined && variables.length > 0) {
    const paths = result.issues.map(pathOf);
    for (const path of paths) chosen.delete(path);
    const last = await attempt(paths);
    if (last.result.issues === undefined) ({ all, result } = last);
  }
  const input = mergeAll(all);
  const given = originsOf(all, input);
  const sourceOf = (path: string) =>
    given.get(path) ?? [...given].findLast(([other]) => isWithin(path, other) || isWithin(other, path))?.[1];
  if (result.issues !== undefined) {
    const problems = result.issues.slice(0, 5).map((issue) => {
      const path = pathOf(issue);
      const { message } = wrong.find((first) => pathOf(first) === path) ?? issue;
      return path === ""
        ? message
        : `${path}: ${withoutValue(message, leaves(input).get(path))} (${sourceOf(path) ?? "not set"})`;
    });
    // A problem without a path may come from any setting.
    const suspects = result.issues.map(pathOf).flatMap((path) =>
      path === "" ? [...given.values()] : sourceOf(path) ?? []
    );
    const advice = layers.filter(({ source }) =>
      suspects.some((one) => one === source || one.startsWith(`${source},`))
    ).flatMap((
      layer,
    ) => layer.advice ?? []);
    const missing = result.issues.slice(0, 5).map(pathOf).filter((path) => path !== "" && !sourceOf(path));
    if (missing.length > 0) {
      advice.push(`In the environment, set ${missing.map((path) => variableOf(name, path)).join(" and ")}`);
    }
    throw new Error(
      [`The config ${name} does not fit its schema: ${problems.join("; ")}`, ...advice].join(". "),
    );
  }
  const paths = [...leaves(result.value).keys()].filter((path) => !path.endsWith("$typeName"));
  const isIn = (list: readonly string[], path: string) =>
    list.some((other) => isWithin(path, other) || isWithin(other, path));
  const named = [...leaves(namesIn(described)).keys()];
  const sources = new Map(
    paths.map((
      path,
    ) => [path, sourceOf(path) ?? (named.length === 0 || isIn(named, path) ? "default" : "computed")]),
  );
  return {
    value: deepFreeze(result.value),
    input,
    sources: Object.freeze(Object.fromEntries(sources)),
    unknown: [...given].filter(([path]) => !sources.has(path) && !isIn(paths, path) && !isIn(named, path))
      .map(([path, source]) => `${path} (${source})`),
  };
}

function mergeAll(layers: readonly Layer[]): Tree {
  return layers.reduce<Tree>((all, { values }) => merge(all, values), {});
}

/** Returns the last layer that set each path of the merged tree. */
function originsOf(layers: readonly Layer[], merged: Tree): ReadonlyMap<string, string> {
  const present = leaves(merged);
  return new Map(
    layers.flatMap(({ source, values, authors = {} }) =>
      [...leaves(values).keys()].filter((path) => present.has(path))
        .map((path) =>
          [path, Object.hasOwn(authors, path) ? `${source}, by ${authors[path]}` : source] as const
        )
    ),
  );
}

/** Returns the names in a JSON Schema as a tree. */
function namesIn({ properties }: Tree): Tree {
  return Object.fromEntries(
    Object.entries(Object(properties)).map((
      [key, inner],
    ) => [key, isPlainObject(inner) && "properties" in inner ? namesIn(inner) : true]),
  );
}

/** What Kubernetes adds to each container for a service of the same name: `SHOP_PORT=tcp://10.0.0.1:80`. */
const OF_KUBERNETES = /^(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_\w+)?)$/;

/** `SHOP_DISCOUNT__MAX_RATE` is `discount.maxRate` of `shop`, or `discount.max_rate` if `known` has that name. */
function variablesOf({ name, variables }: Declaration, known: Tree) {
  const prefix = variableOf(name, "");
  const all = variables(prefix);
  const linked = /^(?:tcp|udp):\/\//.test(all[`${prefix}PORT`] ?? "");
  const plain = (key: string) => key.replaceAll(/[._-]/g, "").toLowerCase();
  // Sorted, so that `SHOP_A__B` overrides `SHOP_A`.
  return Object.keys(all).sort().filter((variable) =>
    !(linked && OF_KUBERNETES.test(variable.slice(prefix.length)))
  ).map((variable) => {
    let level = known;
    const keys = variable.slice(prefix.length).split("__").map((part) => {
      const key = Object.keys(level).find((key) => plain(key) === plain(part)) ??
        part.toLowerCase().replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
      level = Object(level[key]);
      return key;
    });
    return { source: `variable ${variable}`, keys, text: all[variable]! };
  });
}

/** Returns the variable that sets a path of a config. */
function variableOf(config: string, path: string): string {
  const keys = path.replaceAll(/(?<=[a-z\d])(?=[A-Z])/g, "_").replaceAll(".", "__");
  return `${config}_${keys}`.replaceAll(/[.-]/g, "_").toUpperCase();
}

function pathOf({ path = [] }: StandardIssue): string {
  return Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
}

/** Some libraries quote a wrong string, which may be a secret. */
function withoutValue(message: string, value: unknown): string {
  return typeof value === "string" ? message.replaceAll(`"${value}"`, "a string") : message;
}
