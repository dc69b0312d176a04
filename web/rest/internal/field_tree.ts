/**
 * Builds an object from the fields of a query or a form. A field name may address nested lists and objects: `ids[]`,
 * `filter[owner]`, `filter.owner`, `items[0][sku]`.
 *
 * @module
 */

import type { Limits } from "../../../runtime/base/model/policy.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { Shape, valuesOf } from "../../../runtime/base/schema/json_shape.ts";
import { fieldLimitError, invalidFieldError } from "../errors.ts";
import {
  acceptsAnyString,
  convertFieldValue,
  fieldTextOf,
  isUpload,
  parseJsonOrText,
  type TargetField,
} from "../field_value.ts";
import { CHARSET_FIELD, type FormField, lossyTextOf, type RawContent, textReader } from "../fields.ts";

/** Limits for the fields of one query or form. */
export type FieldLimits = Pick<Required<Limits>, "maxFields" | "maxDepth">;

/** The options of {@link objectFromFields}. */
export interface FieldDecodingOptions {
  /** The types and fields that the schema allows for the object. */
  readonly shape: Shape;
  /** The limits on the number of fields and on their nesting. */
  readonly limits: FieldLimits;
  /**
   * The values from the other parts of the request. A union's tag (its discriminator) in these values takes precedence
   * over the same tag among the fields.
   */
  readonly elsewhere?: unknown;
}

/** A position in the object that is being built, with the values that were sent for it. */
interface Branch extends TargetField {
  values?: (string | RawContent)[];
  fields?: Map<string, Branch>;
  /** List items that were sent with an index, as in `a[3]`. The index determines only their order. */
  itemsByIndex?: Map<number, Branch>;
  /** List items that were sent with `[]`. */
  appendedItems?: Branch[];
}

const NAME_SEGMENT = /\[([^[\]]*)\]|\.([^.[\]]+)/y;
const LIST_INDEX = /^\d{1,15}$/;

/**
 * Builds the object that the fields of a query or a form describe. A name that does not begin with a field of the
 * schema is not split: it becomes a key as it is, with its text as the value.
 *
 * @throws {MuonError} `invalid_argument` if a name does not fit its field's type; `resource_exhausted` if a limit is
 *   exceeded.
 */
export function objectFromFields(
  fields: readonly FormField[],
  { shape, limits, elsewhere }: FieldDecodingOptions,
): Record<string, unknown> {
  const root: Branch = { shape, name: "" };
  let remainingFields = limits.maxFields;
  for (const [name, value] of fields) {
    if (name === CHARSET_FIELD && (shape.field(name) ?? shape.others) === undefined && !shape.isAny) continue;
    const segments = segmentsOf(name, shape, limits.maxDepth);
    let branch = root;
    for (let at = 0; at < segments.length; at++) {
      branch = at === 0
        ? fieldBranch(root, segments[0]!, name)
        : childBranch(branch, { steps: segments, at, name });
      // Count each list and object that a name creates against `maxFields`, because they take memory, too.
      if (at < segments.length - 1 && isEmpty(branch) && --remainingFields < 0) {
        throw fieldLimitError("maxFields", limits.maxFields);
      }
    }
    const isUndeclaredTextPart = typeof value !== "string" && value.filename === undefined &&
      (shape.field(segments[0]!) ?? shape.others) === undefined && !shape.isAny;
    (branch.values ??= []).push(isUndeclaredTextPart ? lossyTextOf(value) : value);
  }
  return objectAt(root, { shape, elsewhere });
}

function isEmpty({ values, fields, itemsByIndex, appendedItems }: Branch): boolean {
  return (values ?? fields ?? itemsByIndex ?? appendedItems) === undefined;
}

function segmentsOf(name: string, shape: Shape, maxDepth: number): readonly string[] {
  const separatorAt = name.search(/[[.]/);
  if (
    separatorAt < 0 || shape.field(name) !== undefined ||
    shape.field(name.slice(0, separatorAt)) === undefined
  ) {
    return [name];
  }
  const segments = [name.slice(0, separatorAt)];
  for (NAME_SEGMENT.lastIndex = separatorAt; NAME_SEGMENT.lastIndex < name.length;) {
    const segmentMatch = NAME_SEGMENT.exec(name);
    if (segmentMatch === null) throw invalidFieldError(name, "cannot be read: write a[], a[0], a[b] or a.b");
    if (segments.push(segmentMatch[1] ?? segmentMatch[2]!) > maxDepth) {
      throw invalidFieldError(name, `is nested deeper than ${maxDepth} (limit maxDepth)`);
    }
  }
  return segments;
}

function childBranch(
  branch: Branch,
  { steps, at, name }: { readonly steps: readonly string[]; readonly at: number; readonly name: string },
): Branch {
  const { shape } = branch;
  const segment = steps[at]!;
  const isList = shape.types.has("array");
  if (segment === "" && (isList || shape.isAny)) {
    const appendedItems = branch.appendedItems ??= [];
    const lastItem = appendedItems.at(-1);
    // As in Rails, `items[][sku]` begins a new item only if the last item already has a `sku`.
    if (lastItem !== undefined && !hasPath(lastItem, steps.slice(at + 1))) return lastItem;
    appendedItems.push({ shape: shape.item(appendedItems.length), name });
    return appendedItems.at(-1)!;
  }
  if (isList && LIST_INDEX.test(segment)) {
    const itemsByIndex = branch.itemsByIndex ??= new Map();
    if (!itemsByIndex.has(+segment)) itemsByIndex.set(+segment, { shape: shape.item(+segment), name });
    return itemsByIndex.get(+segment)!;
  }
  if (segment !== "" && (shape.types.has("object") || shape.isAny)) return fieldBranch(branch, segment, name);
  const field = steps.slice(0, at).join(".").slice(0, 200);
  const kindText = isList ? `a list: write ${field}[0]` : segment === "" ? "no list" : "no object";
  throw invalidFieldError(name, `does not fit, as ${field} is ${kindText}`);
}

function fieldBranch(branch: Branch, step: string, name: string): Branch {
  const { shape } = branch;
  const fields = branch.fields ??= new Map();
  const key = shape.nameOf(step);
  if (!fields.has(key)) fields.set(key, { shape: shape.field(key) ?? shape.others ?? Shape.ANY, name });
  return fields.get(key)!;
}

function hasPath(branch: Branch, steps: readonly string[]): boolean {
  let currentBranch: Branch | undefined = branch;
  for (const step of steps) {
    currentBranch = currentBranch?.fields?.get(currentBranch.shape.nameOf(step)) ??
      currentBranch?.itemsByIndex?.get(+step);
  }
  return currentBranch !== undefined;
}

/**
 * The shape of a branch, narrowed by the union tags of its parents. It is known only after all fields are read, because
 * a tag may be sent after the branch.
 */
type NarrowedShape = Omit<FieldDecodingOptions, "limits">;

function objectAt(
  { fields = new Map() }: Branch,
  { shape: fullShape, elsewhere }: NarrowedShape,
): Record<string, unknown> {
  const valueFromOtherParts = (key: string) =>
    isObject(elsewhere) && Object.hasOwn(elsewhere, key) ? elsewhere[key] : undefined;
  const valueFromFields = (key: string) => {
    const { values: [value] = [], name = key } = fields.get(key) ?? {};
    return value === undefined ? undefined : convertFieldValue(value, { shape: fullShape.field(key)!, name });
  };
  const { tags } = fullShape;
  const shape = tags.length === 0 ? fullShape : fullShape.narrowed(
    Object.fromEntries(tags.map((key) => [key, valueFromOtherParts(key) ?? valueFromFields(key)])),
  );
  const entries: [string, unknown][] = [];
  for (const [key, branch] of fields) {
    const value = valueAt(branch, {
      shape: shape.field(key) ?? shape.others ?? Shape.ANY,
      elsewhere: valueFromOtherParts(key),
    });
    if (value !== undefined) entries.push([key, value]);
  }
  // Use `Object.fromEntries`, because an assignment to "__proto__" would not create a field.
  return Object.fromEntries(entries);
}

function valueAt(branch: Branch, narrowed: NarrowedShape): unknown {
  const { shape } = narrowed;
  const { name, values = [], fields, itemsByIndex, appendedItems } = branch;
  const hasItems = (itemsByIndex ?? appendedItems) !== undefined;
  if (fields !== undefined) {
    if (values.length === 0 && !hasItems) return objectAt(branch, narrowed);
    throw invalidFieldError(name, "is sent both as an object and as a value");
  }
  const isList = shape.types.has("array");
  if (values.length === 1 && !hasItems) {
    const allowsOnlyList = isList && !shape.isAny &&
      [...shape.types].every((type) => /^(?:array|null)$/.test(type));
    return allowsOnlyList
      ? listOf(values[0]!, { shape, name })
      : convertFieldValue(values[0]!, { shape, name });
  }
  return [
    ...values.map((value, at) => convertFieldValue(value, { shape: isList ? shape.item(at) : shape, name })),
    ...[...itemsByIndex ?? []].sort(([a], [b]) => a - b).map(([at, item]) =>
      valueAt(item, { shape: shape.item(at) })
    ),
    ...(appendedItems ?? []).map((item, at) => valueAt(item, { shape: shape.item(at) })),
  ].filter((item) => item !== undefined);
}

/** Whether a part of a multipart form contains a whole list of files as JSON, rather than one uploaded file. */
function isJsonList({ bytes, filename, type }: RawContent, item: Shape): boolean {
  if (filename !== undefined || item.types.has("Uint8Array")) return false;
  return Array.isArray(parseJsonOrText(textReader(type)(bytes) ?? ""));
}

/**
 * Converts the only value that was sent for a list. The value is the whole list as JSON, the items separated by commas,
 * or a single item.
 */
function listOf(value: string | RawContent, { shape, name }: TargetField): unknown {
  const itemShape = shape.item(0);
  let items = [value];
  if (typeof value === "string" || !isUpload(value, itemShape) || isJsonList(value, itemShape)) {
    const text = fieldTextOf(value, name);
    if (text === "null" && shape.types.has("null")) return null;
    const json = text.startsWith("[") ? parseJsonOrText(text) : text;
    const allowsOnlyStrings = !itemShape.isAny && itemShape.types.size === 1 && acceptsAnyString(itemShape);
    if (Array.isArray(json) && !(allowsOnlyStrings && json.some((item) => typeof item !== "string"))) {
      return json;
    }
    const isSingleItem = acceptsAnyString(itemShape) || itemShape.types.has("object") ||
      itemShape.types.has("Date") ||
      itemShape.members.some((member) => valuesOf(member)?.includes(text));
    items = isSingleItem ? [text] : text.split(",");
  }
  return items.map((item, at) => convertFieldValue(item, { shape: shape.item(at), name })).filter((item) =>
    item !== undefined
  );
}
