/**
 * Compares two JSON Schemas: checks whether every value that fits one also fits the other.
 *
 * @module
 */

import { isObject } from "../record/record.ts";

/** A JSON Schema that is an object. */
export type JsonSchemaObject = Readonly<Record<string, unknown>>;

/** A reason why a value of one schema may not fit the other. */
export interface Difference {
  /** Path of the field, such as `items[].price`; empty for the value itself. */
  readonly path: string;
  /** What is wrong, such as `is required now`. */
  readonly reason: string;
  /** Whether JSON Schema cannot tell if the values fit. Only for stored data. @default {false} */
  readonly isDoubt?: boolean;
}

/** Returns the differences with `path` in front of their own paths. */
export function below(path: string, differences: readonly Difference[]): Difference[] {
  return differences.map((difference) => ({
    ...difference,
    path: `${path}${difference.path === "" || difference.path.startsWith("[") ? "" : "."}${difference.path}`,
  }));
}

/** Limits the work, because schemas may come from other processes. Beyond the limit, no differences are reported. */
const MAX_COMPARISONS = 20_000;
const MAX_DEPTH = 100;
const NONE: readonly Difference[] = [];
const DOUBT: Difference = {
  path: "",
  reason: "is not fully compared: it has catch, coerce, preprocess or pipe",
  isDoubt: true,
};

interface Properties {
  readonly properties: JsonSchemaObject;
  readonly required: ReadonlySet<string>;
  /** Schema of all other fields; `false`: no other fields are allowed. */
  readonly additional: JsonSchemaObject | false;
  /** Whether the schema says that it keeps other fields. Without that, zod and valibot drop them. */
  readonly keepsOthers?: boolean;
}

/** Checks whether the values that are sent fit the schema of their receiver. */
export class Comparison {
  readonly #input: boolean;
  readonly #stored: boolean;
  readonly #from: JsonSchemaObject;
  readonly #to: JsonSchemaObject;
  /**
   * Results by pair of schemas. A pair that is still being compared counts as compatible, so that recursive types end.
   */
  readonly #known = new Map<unknown, Map<unknown, readonly Difference[]>>();
  readonly #resolved = new Map<unknown, JsonSchemaObject>();
  #left = MAX_COMPARISONS;
  #depth = 0;

  /**
   * @param options `from` is the schema of the sender, `to` that of the receiver. `stored` is an input that exists
   * already, so whatever `from` allows is taken to occur.
   */
  constructor(
    { side, from, to }: {
      readonly side: "input" | "output" | "stored";
      readonly from: JsonSchemaObject;
      readonly to: JsonSchemaObject;
    },
  ) {
    this.#input = side !== "output";
    this.#stored = side === "stored";
    this.#from = from;
    this.#to = to;
  }

  /** Returns why a value of `from` may not fit `to`; an empty list if every value fits. */
  run(from: unknown = this.#from, to: unknown = this.#to): readonly Difference[] {
    return this.#compare(from, to);
  }

  /** Returns the members of a union within one of the two schemas, or else that part itself. */
  membersOf(part: unknown, side: "from" | "to"): readonly JsonSchemaObject[] {
    return this.#members(part, side === "from" ? this.#from : this.#to);
  }

  #compare(sent: unknown, taken: unknown): readonly Difference[] {
    const from = this.#resolve(sent, this.#from);
    const to = this.#resolve(taken, this.#to);
    let known = this.#known.get(from);
    if (known === undefined) this.#known.set(from, known = new Map());
    let differences = known.get(to);
    if (differences !== undefined) return differences;
    known.set(to, NONE);
    if (this.#left-- <= 0 || this.#depth >= MAX_DEPTH) return NONE;
    this.#depth++;
    differences = this.#types(this.#members(from, this.#from), this.#members(to, this.#to));
    if (this.#stored && to["x-accepts"] !== undefined && JSON.stringify(from) !== JSON.stringify(to)) {
      differences = to["x-accepts"] === "more" ? [DOUBT] : [...differences, DOUBT];
    }
    this.#depth--;
    known.set(to, differences);
    return differences;
  }

  /** Checks that the receiver accepts each type that is sent. */
  #types(from: readonly JsonSchemaObject[], to: readonly JsonSchemaObject[]): readonly Difference[] {
    if (to.some(isUnknown)) return NONE;
    if (from.some(isUnknown)) return this.#stored ? [this.#other("every value")] : NONE;
    if (this.#input && to.some((taken) => taken["x-coerce"] === true)) return NONE;
    const differences: Difference[] = [];
    for (const sent of from) {
      if (kindOf(sent) === "never") continue;
      const ofType = to.filter((taken) => kindOf(taken) === kindOf(sent));
      const literals = literalsOf(sent);
      if (literals !== undefined) {
        const strange = literals.filter((literal) => !ofType.some((taken) => includes(taken, literal)));
        if (strange.length === 0) continue;
        if (ofType.length === 0 && sent.type !== "null") differences.push(this.#otherType(sent, from, to));
        else differences.push(this.#other(strange.map((literal) => JSON.stringify(literal)).join(" or ")));
        continue;
      }
      const similar = ofType.filter((taken) => literalsOf(taken) === undefined);
      const reasons = similar.map((taken) => this.#sameType(sent, taken));
      if (reasons.some((found) => found.length === 0)) continue;
      // In a union of tagged objects, compare only with those that have the same tag.
      const meant = reasons.filter((_, i) => !hasOtherTag(sent, similar[i]!));
      if (meant.length === 0) differences.push(this.#otherType(sent, from, to));
      else differences.push(...meant.reduce((least, one) => one.length < least.length ? one : least));
    }
    return differences;
  }

  #other(what: string): Difference {
    return { path: "", reason: this.#input ? `no longer takes ${what}` : `may be ${what} now` };
  }

  #otherType(
    sent: JsonSchemaObject,
    from: readonly JsonSchemaObject[],
    to: readonly JsonSchemaObject[],
  ): Difference {
    const names = [...new Set(to.map(nameOf))];
    const name = nameOf(sent);
    if (from.length > 1 || to.length > 1) return this.#other(names.includes(name) ? `this ${name}` : name);
    return {
      path: "",
      reason: this.#input ? `is ${names[0]} now, not ${name}` : `is ${name} now, not ${names[0]}`,
    };
  }

  #sameType(from: JsonSchemaObject, to: JsonSchemaObject): readonly Difference[] {
    const differences = this.#input ? limits(from, to) : [];
    if (from.type === "number" && to.type === "integer") {
      differences.push({
        path: "",
        reason: this.#input ? "is integer now, not number" : "is number now, not integer",
      });
    }
    if (kindOf(from) === "object") differences.push(...this.#objects(propertiesOf(from), propertiesOf(to)));
    if (kindOf(from) === "array") differences.push(...this.#arrays(from, to));
    return differences;
  }

  #objects(sent: Properties, taken: Properties): Difference[] {
    const differences: Difference[] = [];
    for (const name of taken.required) {
      if (sent.required.has(name)) continue;
      // zod lists a field with `catch` as required, although its default also replaces a missing value.
      const field = this.#resolve(taken.properties[name], this.#to);
      if (this.#stored && field["x-accepts"] === "more" && "default" in field) continue;
      const reason = Object.hasOwn(sent.properties, name)
        ? this.#input ? "is required now" : "may be missing now"
        : this.#input
        ? "is a new required field"
        : "is gone";
      differences.push({ path: name, reason });
    }
    for (const [name, schema] of Object.entries(sent.properties)) {
      const other = Object.hasOwn(taken.properties, name) ? taken.properties[name] : taken.additional;
      if (other !== false) differences.push(...below(name, this.#compare(schema, other)));
      else if (this.#input) differences.push({ path: name, reason: "is no longer accepted" });
    }
    const { additional } = sent;
    if (additional === false) return differences;
    const isLoose = Object.keys(additional).length === 0;
    if (isLoose && !(this.#stored && sent.keepsOthers)) return differences;
    // An object is loose so that a later version can add fields.
    for (const [name, schema] of isLoose ? [] : Object.entries(taken.properties)) {
      if (Object.hasOwn(sent.properties, name) || differences.some(({ path }) => path === name)) continue;
      differences.push(...below(name, this.#compare(additional, schema)));
    }
    if (taken.additional !== false) {
      differences.push(...below("*", this.#compare(additional, taken.additional)));
    } else if (this.#input) {
      differences.push({ path: "*", reason: "is no longer accepted: only named fields are" });
    }
    return differences;
  }

  #arrays(from: JsonSchemaObject, to: JsonSchemaObject): Difference[] {
    const sent = list(from.prefixItems);
    const taken = list(to.prefixItems);
    const differences: Difference[] = [];
    for (let i = 0; i < Math.max(sent.length, taken.length); i++) {
      const path = `[${i}]`;
      const one = i < sent.length ? sent[i] : from.items;
      const other = i < taken.length ? taken[i] : to.items;
      if (one === false) {
        differences.push({ path, reason: this.#input ? "is a new required item" : "is gone" });
      } else if (other !== false) {
        differences.push(...below(path, this.#compare(one, other)));
      } else if (this.#input) {
        differences.push({ path, reason: "is no longer accepted" });
      }
    }
    if (from.items !== false && to.items !== false) {
      differences.push(...below("[]", this.#compare(from.items, to.items)));
    }
    return differences;
  }

  /** Returns the members of a union, or the schema itself. Literals of the same type are merged into one `enum`. */
  #members(schema: unknown, root: JsonSchemaObject, depth = 0): readonly JsonSchemaObject[] {
    const whole = this.#resolve(schema, root);
    const union = whole.anyOf ?? whole.oneOf;
    const members = Array.isArray(union)
      ? depth > MAX_DEPTH ? [{}] : union.flatMap((one) => this.#members(one, root, depth + 1))
      : Array.isArray(whole.type)
      ? whole.type.map((type) => ({ ...whole, type }))
      // Older nodes describe bytes as any value.
      : [
        typeof whole["x-type"] === "string" && whole["x-type"] !== "Uint8Array"
          ? { ...whole, type: whole["x-type"] }
          : whole,
      ];
    if (members.length === 1) return members;
    const literals = new Map<string, Map<string, unknown>>();
    for (const literal of members.flatMap((member) => literalsOf(member) ?? [])) {
      const type = typeOfValue(literal);
      literals.set(type, (literals.get(type) ?? new Map()).set(JSON.stringify(literal), literal));
    }
    return [
      ...members.filter((member) => literalsOf(member) === undefined),
      ...[...literals].map(([type, values]) => ({ type, enum: [...values.values()] })),
    ];
  }

  /** Resolves `$ref` and `allOf`. `{}` stands for any value. */
  #resolve(schema: unknown, root: JsonSchemaObject): JsonSchemaObject {
    if (schema === false) return NEVER;
    if (!isObject(schema)) return {};
    const known = this.#resolved.get(schema);
    if (known !== undefined) return known;
    this.#resolved.set(schema, {});
    const { $ref, allOf, ...rest } = schema;
    const parts = [
      ...typeof $ref === "string" ? [this.#resolve(find(root, $ref), root)] : [],
      ...list(allOf).map((one) => this.#resolve(one, root)),
    ];
    if (Object.keys(rest).length > 0) parts.unshift(rest);
    // Keep the same object for the same schema: recursive types are recognized by object identity.
    const whole = $ref === undefined && allOf === undefined
      ? schema
      : parts.length === 0
      ? {}
      : parts.reduce(both);
    this.#resolved.set(schema, whole);
    return whole;
  }
}

const NEVER: JsonSchemaObject = { not: {} };

/** Returns the target of a `$ref`; `undefined` (nothing is known) if it is not in this document. */
function find(root: JsonSchemaObject, reference: string): unknown {
  if (!reference.startsWith("#")) return undefined;
  let found: unknown = root;
  for (const part of reference.split("/").slice(1)) {
    const name = part.replaceAll("~1", "/").replaceAll("~0", "~");
    if (typeof found !== "object" || found === null || !Object.hasOwn(found, name)) return undefined;
    found = (found as JsonSchemaObject)[name];
  }
  return found;
}

/** Merges two schemas of an `allOf`. */
function both(a: JsonSchemaObject, b: JsonSchemaObject): JsonSchemaObject {
  const merged: Record<string, unknown> = { ...a, ...b };
  if (a.properties !== undefined && b.properties !== undefined) {
    const properties: Record<string, unknown> = { ...a.properties as object };
    for (const [name, schema] of Object.entries(b.properties as object)) {
      properties[name] = Object.hasOwn(properties, name) ? { allOf: [properties[name], schema] } : schema;
    }
    merged.properties = properties;
    // Each schema lists only its own fields, so this keyword would forbid the fields of the other.
    delete merged.additionalProperties;
  }
  if (a.required !== undefined && b.required !== undefined) {
    merged.required = [...list(a.required), ...list(b.required)];
  }
  return merged;
}

/** Returns the fields of an object's schema. */
export function propertiesOf(schema: JsonSchemaObject): Properties {
  const required = new Set(list(schema.required) as string[]);
  const properties = isObject(schema.properties) ? schema.properties : {};
  const additional = schema.additionalProperties === false
    ? false
    : isObject(schema.additionalProperties)
    ? schema.additionalProperties
    : {};
  const keys = isObject(schema.propertyNames) ? list(schema.propertyNames.enum) as string[] : [];
  if (keys.length === 0) {
    return { properties, required, additional, keepsOthers: Boolean(schema.additionalProperties) };
  }
  // A record with a fixed set of keys is an object with these fields.
  const fields = Object.fromEntries(keys.map((key) => [key, additional]));
  return { properties: { ...fields, ...properties }, required, additional: false };
}

/** Whether two objects have different tags: a field whose literal values have nothing in common. */
export function hasOtherTag(a: JsonSchemaObject, b: JsonSchemaObject): boolean {
  const { properties } = propertiesOf(b);
  return Object.entries(propertiesOf(a).properties).some(([name, schema]) => {
    const other = Object.hasOwn(properties, name) ? properties[name] : undefined;
    const [mine, theirs] = [schema, other].map((one) => isObject(one) ? literalsOf(one) : undefined);
    return mine !== undefined && theirs !== undefined && isObject(other) &&
      !mine.some((literal) => includes(other, literal));
  });
}

/** Finds ranges, lengths and patterns that became narrower. Only inputs need this: an output keeps its type. */
function limits(from: JsonSchemaObject, to: JsonSchemaObject): Difference[] {
  const reasons: string[] = [];
  for (const range of RANGES) {
    for (const sign of [1, -1] as const) {
      const before = endOf(from, range, sign);
      const after = endOf(to, range, sign);
      const narrower = after.at > before.at || after.at === before.at && after.excluded && !before.excluded;
      if (!narrower) continue;
      const least = after.excluded ? (sign > 0 ? "above" : "below") : sign > 0 ? "at least" : "at most";
      reasons.push(`must ${range.verb} ${least} ${sign * after.at}${range.unit}`);
    }
  }
  if (typeof to.format === "string") {
    if (to.format !== from.format) reasons.push(`must be ${to.format}`);
  } else if (typeof to.pattern === "string" && to.pattern !== from.pattern) {
    reasons.push(`must match ${to.pattern}`);
  }
  if (typeof to.multipleOf === "number" && Number(from.multipleOf) % to.multipleOf !== 0) {
    reasons.push(`must be a multiple of ${to.multipleOf}`);
  }
  return reasons.map((reason) => ({ path: "", reason: `${reason} now` }));
}

interface Range {
  /** The keywords without `min` and `max`: `Length` for `minLength`. */
  readonly of: string;
  readonly verb: string;
  readonly unit: string;
}

const RANGES: readonly Range[] = [
  { of: "imum", verb: "be", unit: "" },
  { of: "Length", verb: "have", unit: " characters" },
  { of: "Items", verb: "have", unit: " items" },
];

/**
 * Returns one end of a range, and whether that value itself is excluded. `sign` is 1 for the minimum and -1 for the
 * maximum. `at` is multiplied by `sign`, so that a higher `at` is always narrower.
 */
function endOf(schema: JsonSchemaObject, { of }: Range, sign: 1 | -1): { at: number; excluded: boolean } {
  const name = `${sign > 0 ? "min" : "max"}${of}`;
  const included = schema[name];
  const excluded = schema[`exclusive${name[0]!.toUpperCase()}${name.slice(1)}`];
  // Ignore what zod always adds: the limits of safe integers, and the length of a tuple.
  const useful = (end: unknown): end is number =>
    typeof end === "number" && Math.abs(end) < Number.MAX_SAFE_INTEGER &&
    !(of === "Items" && schema.prefixItems);
  const at = useful(included) ? sign * included : -Infinity;
  if (!useful(excluded) || sign * excluded < at) return { at, excluded: false };
  // For integers, above 0 means at least 1.
  return schema.type === "integer"
    ? { at: Math.max(at, sign * excluded + 1), excluded: false }
    : { at: sign * excluded, excluded: true };
}

/** The values of a `const`, `enum` or `null` schema; `undefined` for any other schema. */
function literalsOf(schema: JsonSchemaObject): readonly unknown[] | undefined {
  if (Object.hasOwn(schema, "const")) return [schema.const];
  if (Array.isArray(schema.enum)) return schema.enum;
  return schema.type === "null" ? [null] : undefined;
}

function includes(schema: JsonSchemaObject, literal: unknown): boolean {
  const literals = literalsOf(schema);
  if (literals === undefined) return kindOf(schema) === typeOfValue(literal);
  return literals.some((one) => JSON.stringify(one) === JSON.stringify(literal));
}

/** The type of a schema's values; `undefined`: any type. Integers count as numbers. */
export function kindOf(schema: JsonSchemaObject): string | undefined {
  if (schema.type === "integer") return "number";
  if (typeof schema.type === "string") return schema.type;
  if (isObject(schema.not) && Object.keys(schema.not).length === 0) return "never";
  const literals = literalsOf(schema);
  if (literals !== undefined && literals.length > 0) return typeOfValue(literals[0]);
  return schema.properties !== undefined ? "object" : schema.items !== undefined ? "array" : undefined;
}

function isUnknown(schema: JsonSchemaObject): boolean {
  return kindOf(schema) === undefined;
}

function typeOfValue(value: unknown): string {
  return value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
}

function nameOf(schema: JsonSchemaObject): string {
  const literals = literalsOf(schema);
  if (literals !== undefined) return literals.map((literal) => JSON.stringify(literal)).join(" | ");
  return typeof schema.type === "string" ? schema.type : kindOf(schema) ?? "unknown";
}

function list(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}
