/**
 * Builds an object from the fields of a query or a form, whose names may lead into lists and objects: `ids[]`,
 * `filter[owner]`, `filter.owner`, `items[0][sku]`.
 *
 * @module
 */

import type { Limits } from "../model/policy.ts";
import { isObject } from "../model/record/record.ts";
import { Shape, valuesOf } from "../model/schema/json_shape.ts";
import { overLimit, wrongField } from "./errors.ts";
import { isUpload, jsonOr, type Place, takesAnyText, textOf, valueOf } from "./field_value.ts";
import { CHARSET_FIELD, type Content, type Field, looseTextOf, textReader } from "./fields.ts";

/** Limits for the fields of one query or form. */
export type FieldLimits = Pick<Required<Limits>, "maxFields" | "maxDepth">;

/** How fields are read. */
export interface FieldReading {
  /** What the schema allows. */
  readonly shape: Shape;
  /** The limits. */
  readonly limits: FieldLimits;
  /** What other parts of the request say. Its tags select the members of unions before those among the fields do. */
  readonly elsewhere?: unknown;
}

/** A place in the object, with what was sent for it. */
interface Branch extends Place {
  values?: (string | Content)[];
  fields?: Map<string, Branch>;
  /** Items with a position, which only gives their order. */
  numbered?: Map<number, Branch>;
  /** Items that were sent with `[]`. */
  added?: Branch[];
}

const STEP = /\[([^[\]]*)\]|\.([^.[\]]+)/y;
const POSITION = /^\d{1,15}$/;

/**
 * Returns the object that fields describe. A name that begins with no field of the schema stays as it is, with its text.
 *
 * @throws {MuonError} `invalid_argument` if a name does not fit its field; `resource_exhausted` beyond the limits.
 */
export function objectOf(
  fields: readonly Field[],
  { shape, limits, elsewhere }: FieldReading,
): Record<string, unknown> {
  const root: Branch = { shape, name: "" };
  let room = limits.maxFields;
  for (const [name, value] of fields) {
    if (name === CHARSET_FIELD && (shape.field(name) ?? shape.others) === undefined && !shape.isAny) continue;
    const steps = stepsOf(name, shape, limits.maxDepth);
    let branch = root;
    for (let at = 0; at < steps.length; at++) {
      branch = at === 0 ? fieldOf(root, steps[0]!, name) : below(branch, { steps, at, name });
      // The lists and objects that a name opens take memory, too.
      if (at < steps.length - 1 && isEmpty(branch) && --room < 0) {
        throw overLimit("maxFields", limits.maxFields);
      }
    }
    const isStray = typeof value !== "string" && value.filename === undefined &&
      (shape.field(steps[0]!) ?? shape.others) === undefined && !shape.isAny;
    (branch.values ??= []).push(isStray ? looseTextOf(value) : value);
  }
  return objectAt(root, { shape, elsewhere });
}

function isEmpty({ values, fields, numbered, added }: Branch): boolean {
  return (values ?? fields ?? numbered ?? added) === undefined;
}

function stepsOf(name: string, shape: Shape, maxDepth: number): readonly string[] {
  const mark = name.search(/[[.]/);
  if (mark < 0 || shape.field(name) !== undefined || shape.field(name.slice(0, mark)) === undefined) {
    return [name];
  }
  const steps = [name.slice(0, mark)];
  for (STEP.lastIndex = mark; STEP.lastIndex < name.length;) {
    const step = STEP.exec(name);
    if (step === null) throw wrongField(name, "cannot be read: write a[], a[0], a[b] or a.b");
    if (steps.push(step[1] ?? step[2]!) > maxDepth) {
      throw wrongField(name, `is nested deeper than ${maxDepth} (limit maxDepth)`);
    }
  }
  return steps;
}

function below(
  branch: Branch,
  { steps, at, name }: { readonly steps: readonly string[]; readonly at: number; readonly name: string },
): Branch {
  const { shape } = branch;
  const step = steps[at]!;
  const isList = shape.types.has("array");
  if (step === "" && (isList || shape.isAny)) {
    const added = branch.added ??= [];
    const last = added.at(-1);
    // As in Rails, `items[][sku]` begins the next item when the last one has its `sku`.
    if (last !== undefined && !has(last, steps.slice(at + 1))) return last;
    added.push({ shape: shape.item(added.length), name });
    return added.at(-1)!;
  }
  if (isList && POSITION.test(step)) {
    const numbered = branch.numbered ??= new Map();
    if (!numbered.has(+step)) numbered.set(+step, { shape: shape.item(+step), name });
    return numbered.get(+step)!;
  }
  if (step !== "" && (shape.types.has("object") || shape.isAny)) return fieldOf(branch, step, name);
  const field = steps.slice(0, at).join(".").slice(0, 200);
  const kind = isList ? `a list: write ${field}[0]` : step === "" ? "no list" : "no object";
  throw wrongField(name, `does not fit, as ${field} is ${kind}`);
}

function fieldOf(branch: Branch, step: string, name: string): Branch {
  const { shape } = branch;
  const fields = branch.fields ??= new Map();
  const key = shape.nameOf(step);
  if (!fields.has(key)) fields.set(key, { shape: shape.field(key) ?? shape.others ?? Shape.ANY, name });
  return fields.get(key)!;
}

function has(branch: Branch, steps: readonly string[]): boolean {
  let found: Branch | undefined = branch;
  for (const step of steps) {
    found = found?.fields?.get(found.shape.nameOf(step)) ?? found?.numbered?.get(+step);
  }
  return found !== undefined;
}

/** The shape of a branch once the tags above it are known, which may come after it. */
type Narrowed = Omit<FieldReading, "limits">;

function objectAt(
  { fields = new Map() }: Branch,
  { shape: wide, elsewhere }: Narrowed,
): Record<string, unknown> {
  const other = (key: string) =>
    isObject(elsewhere) && Object.hasOwn(elsewhere, key) ? elsewhere[key] : undefined;
  const own = (key: string) => {
    const { values: [value] = [], name = key } = fields.get(key) ?? {};
    return value === undefined ? undefined : valueOf(value, { shape: wide.field(key)!, name });
  };
  const { tags } = wide;
  const shape = tags.length === 0
    ? wide
    : wide.narrowed(Object.fromEntries(tags.map((key) => [key, other(key) ?? own(key)])));
  const entries: [string, unknown][] = [];
  for (const [key, branch] of fields) {
    const value = valueAt(branch, {
      shape: shape.field(key) ?? shape.others ?? Shape.ANY,
      elsewhere: other(key),
    });
    if (value !== undefined) entries.push([key, value]);
  }
  // Not by assignment: "__proto__" would not become a field.
  return Object.fromEntries(entries);
}

function valueAt(branch: Branch, how: Narrowed): unknown {
  const { shape } = how;
  const { name, values = [], fields, numbered, added } = branch;
  const hasItems = (numbered ?? added) !== undefined;
  if (fields !== undefined) {
    if (values.length === 0 && !hasItems) return objectAt(branch, how);
    throw wrongField(name, "is sent both as an object and as a value");
  }
  const isList = shape.types.has("array");
  if (values.length === 1 && !hasItems) {
    const onlyList = isList && !shape.isAny &&
      [...shape.types].every((type) => /^(?:array|null)$/.test(type));
    return onlyList ? listOf(values[0]!, { shape, name }) : valueOf(values[0]!, { shape, name });
  }
  return [
    ...values.map((value, at) => valueOf(value, { shape: isList ? shape.item(at) : shape, name })),
    ...[...numbered ?? []].sort(([a], [b]) => a - b).map(([at, item]) =>
      valueAt(item, { shape: shape.item(at) })
    ),
    ...(added ?? []).map((item, at) => valueAt(item, { shape: shape.item(at) })),
  ].filter((item) => item !== undefined);
}

/** Whether a part has the JSON of a whole list of files. */
function isJsonList({ bytes, filename, type }: Content, item: Shape): boolean {
  if (filename !== undefined || item.types.has("Uint8Array")) return false;
  return Array.isArray(jsonOr(textReader(type)(bytes) ?? ""));
}

/** One value for a list is its JSON, its items with commas, or its only item. */
function listOf(value: string | Content, { shape, name }: Place): unknown {
  const first = shape.item(0);
  let items = [value];
  if (typeof value === "string" || !isUpload(value, first) || isJsonList(value, first)) {
    const text = textOf(value, name);
    if (text === "null" && shape.types.has("null")) return null;
    const json = text.startsWith("[") ? jsonOr(text) : text;
    const onlyTexts = !first.isAny && first.types.size === 1 && takesAnyText(first);
    if (Array.isArray(json) && !(onlyTexts && json.some((item) => typeof item !== "string"))) return json;
    const isOne = takesAnyText(first) || first.types.has("object") || first.types.has("Date") ||
      first.members.some((member) => valuesOf(member)?.includes(text));
    items = isOne ? [text] : text.split(",");
  }
  return items.map((item, at) => valueOf(item, { shape: shape.item(at), name })).filter((item) =>
    item !== undefined
  );
}
