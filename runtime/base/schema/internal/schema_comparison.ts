/**
 * Compares two JSON Schemas: checks whether every value that fits one also fits the other.
 *
 * @module
 */

import { refTargetOf } from "../references.ts";
import { isObject } from "../../model/record/record.ts";

/** A JSON Schema that is an object. */
export type JsonSchemaObject = Readonly<Record<string, unknown>>;

/** A reason why a value of one schema may not fit the other. */
export interface SchemaDifference {
  /** Path of the field, such as `items[].price`; empty for the value itself. */
  readonly path: string;
  /** What is wrong, such as `is required now`. */
  readonly reason: string;
  /**
   * Whether this is only a possible difference, because JSON Schema cannot show whether the values fit. It is used only
   * for stored data. @default {false}
   */
  readonly isUncertain?: boolean;
}

/** Returns the differences with `path` in front of their own paths. */
export function withPathPrefix(path: string, differences: readonly SchemaDifference[]): SchemaDifference[] {
  return differences.map((difference) => ({
    ...difference,
    path: `${path}${difference.path === "" || difference.path.startsWith("[") ? "" : "."}${difference.path}`,
  }));
}

/**
 * The maximum number of comparisons, because schemas may come from other processes. Beyond this limit, no differences
 * are reported.
 */
const MAX_COMPARISONS = 20_000;
const MAX_DEPTH = 100;
const NO_DIFFERENCES: readonly SchemaDifference[] = [];
const UNCERTAIN_DIFFERENCE: SchemaDifference = {
  path: "",
  reason: "is not fully compared: it has catch, coerce, preprocess or pipe",
  isUncertain: true,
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
export class SchemaComparison {
  readonly #isInput: boolean;
  readonly #isStored: boolean;
  readonly #senderRoot: JsonSchemaObject;
  readonly #receiverRoot: JsonSchemaObject;
  /**
   * Results by pair of schemas. A pair that is still being compared counts as compatible, so that recursive types end.
   */
  readonly #differencesBySchemaPair = new Map<unknown, Map<unknown, readonly SchemaDifference[]>>();
  readonly #resolvedSchemas = new Map<unknown, JsonSchemaObject>();
  #comparisonsLeft = MAX_COMPARISONS;
  #depth = 0;

  /**
   * @param options `from` is the schema of the sender, and `to` is the schema of the receiver. The side `stored` is
   *   like `input`, but for data that already exists, so every value that `from` allows is assumed to occur.
   */
  constructor(
    { side, from, to }: {
      readonly side: "input" | "output" | "stored";
      readonly from: JsonSchemaObject;
      readonly to: JsonSchemaObject;
    },
  ) {
    this.#isInput = side !== "output";
    this.#isStored = side === "stored";
    this.#senderRoot = from;
    this.#receiverRoot = to;
  }

  /** Returns why a value of `from` may not fit `to`; an empty list if every value fits. */
  run(from: unknown = this.#senderRoot, to: unknown = this.#receiverRoot): readonly SchemaDifference[] {
    return this.#compareSchemas(from, to);
  }

  /**
   * Returns the members of a union that is part of one of the two schemas. For a part that is not a union, returns that
   * part alone.
   */
  membersOf(part: unknown, side: "from" | "to"): readonly JsonSchemaObject[] {
    return this.#unionMembersOf(part, side === "from" ? this.#senderRoot : this.#receiverRoot);
  }

  #compareSchemas(sent: unknown, accepted: unknown): readonly SchemaDifference[] {
    const from = this.#resolveSchema(sent, this.#senderRoot);
    const to = this.#resolveSchema(accepted, this.#receiverRoot);
    let resultsForSender = this.#differencesBySchemaPair.get(from);
    if (resultsForSender === undefined) this.#differencesBySchemaPair.set(from, resultsForSender = new Map());
    let differences = resultsForSender.get(to);
    if (differences !== undefined) return differences;
    resultsForSender.set(to, NO_DIFFERENCES);
    if (this.#comparisonsLeft-- <= 0 || this.#depth >= MAX_DEPTH) return NO_DIFFERENCES;
    this.#depth++;
    differences = this.#compareTypes(
      this.#unionMembersOf(from, this.#senderRoot),
      this.#unionMembersOf(to, this.#receiverRoot),
    );
    if (this.#isStored && to["x-accepts"] !== undefined && JSON.stringify(from) !== JSON.stringify(to)) {
      differences = to["x-accepts"] === "more"
        ? [UNCERTAIN_DIFFERENCE]
        : [...differences, UNCERTAIN_DIFFERENCE];
    }
    this.#depth--;
    resultsForSender.set(to, differences);
    return differences;
  }

  /** Checks that the receiver accepts each type that is sent. */
  #compareTypes(
    from: readonly JsonSchemaObject[],
    to: readonly JsonSchemaObject[],
  ): readonly SchemaDifference[] {
    if (to.some(isUnknown)) return NO_DIFFERENCES;
    if (from.some(isUnknown)) return this.#isStored ? [this.#unexpectedValue("every value")] : NO_DIFFERENCES;
    if (this.#isInput && to.some((accepted) => accepted["x-coerce"] === true)) return NO_DIFFERENCES;
    const differences: SchemaDifference[] = [];
    for (const sentType of from) {
      if (kindOf(sentType) === "never") continue;
      const acceptedTypesOfSameKind = to.filter((accepted) => kindOf(accepted) === kindOf(sentType));
      const literals = literalsOf(sentType);
      if (literals !== undefined) {
        const unacceptedLiterals = literals.filter((literal) =>
          !acceptedTypesOfSameKind.some((accepted) => includesLiteral(accepted, literal))
        );
        if (unacceptedLiterals.length === 0) continue;
        if (acceptedTypesOfSameKind.length === 0 && sentType.type !== "null") {
          differences.push(this.#unexpectedType(sentType, from, to));
        } else {differences.push(this.#unexpectedValue(
            unacceptedLiterals.map((literal) => JSON.stringify(literal)).join(" or "),
          ));}
        continue;
      }
      const nonLiteralTypes = acceptedTypesOfSameKind.filter((accepted) =>
        literalsOf(accepted) === undefined
      );
      const differencesPerCandidate = nonLiteralTypes.map((accepted) =>
        this.#compareSameType(sentType, accepted)
      );
      if (differencesPerCandidate.some((found) => found.length === 0)) continue;
      // In a union of tagged objects, report only differences from the members that have the same tag.
      const withSameTag = differencesPerCandidate.filter((_, i) =>
        !hasOtherTag(sentType, nonLiteralTypes[i]!)
      );
      if (withSameTag.length === 0) differences.push(this.#unexpectedType(sentType, from, to));
      else {differences.push(...withSameTag.reduce((shortest, candidate) =>
          candidate.length < shortest.length ? candidate : shortest
        ));}
    }
    return differences;
  }

  #unexpectedValue(description: string): SchemaDifference {
    return {
      path: "",
      reason: this.#isInput ? `no longer takes ${description}` : `may be ${description} now`,
    };
  }

  #unexpectedType(
    sent: JsonSchemaObject,
    from: readonly JsonSchemaObject[],
    to: readonly JsonSchemaObject[],
  ): SchemaDifference {
    const acceptedTypeNames = [...new Set(to.map(typeNameOf))];
    const sentTypeName = typeNameOf(sent);
    if (from.length > 1 || to.length > 1) {
      return this.#unexpectedValue(
        acceptedTypeNames.includes(sentTypeName) ? `this ${sentTypeName}` : sentTypeName,
      );
    }
    return {
      path: "",
      reason: this.#isInput
        ? `is ${acceptedTypeNames[0]} now, not ${sentTypeName}`
        : `is ${sentTypeName} now, not ${acceptedTypeNames[0]}`,
    };
  }

  #compareSameType(from: JsonSchemaObject, to: JsonSchemaObject): readonly SchemaDifference[] {
    const differences = this.#isInput ? narrowedLimits(from, to) : [];
    if (from.type === "number" && to.type === "integer") {
      differences.push({
        path: "",
        reason: this.#isInput ? "is integer now, not number" : "is number now, not integer",
      });
    }
    if (kindOf(from) === "object") {
      differences.push(...this.#compareObjects(propertiesOf(from), propertiesOf(to)));
    }
    if (kindOf(from) === "array") differences.push(...this.#compareArrays(from, to));
    return differences;
  }

  #compareObjects(sent: Properties, accepted: Properties): SchemaDifference[] {
    const differences: SchemaDifference[] = [];
    for (const name of accepted.required) {
      if (sent.required.has(name)) continue;
      // Do not treat a field with `catch` as required: zod lists it as required, although its default also replaces a
      // missing value.
      const field = this.#resolveSchema(accepted.properties[name], this.#receiverRoot);
      if (this.#isStored && field["x-accepts"] === "more" && "default" in field) continue;
      const reason = Object.hasOwn(sent.properties, name)
        ? this.#isInput ? "is required now" : "may be missing now"
        : this.#isInput
        ? "is a new required field"
        : "is gone";
      differences.push({ path: name, reason });
    }
    for (const [name, schema] of Object.entries(sent.properties)) {
      const acceptedField = Object.hasOwn(accepted.properties, name)
        ? accepted.properties[name]
        : accepted.additional;
      if (acceptedField !== false) {
        differences.push(...withPathPrefix(name, this.#compareSchemas(schema, acceptedField)));
      } else if (this.#isInput) differences.push({ path: name, reason: "is no longer accepted" });
    }
    const { additional } = sent;
    if (additional === false) return differences;
    const isLoose = Object.keys(additional).length === 0;
    if (isLoose && !(this.#isStored && sent.keepsOthers)) return differences;
    // Do not compare newly declared fields with a loose object, which allows any other field: it is loose precisely so
    // that a later version can add fields.
    for (const [name, schema] of isLoose ? [] : Object.entries(accepted.properties)) {
      if (Object.hasOwn(sent.properties, name) || differences.some(({ path }) => path === name)) continue;
      differences.push(...withPathPrefix(name, this.#compareSchemas(additional, schema)));
    }
    if (accepted.additional !== false) {
      differences.push(...withPathPrefix("*", this.#compareSchemas(additional, accepted.additional)));
    } else if (this.#isInput) {
      differences.push({ path: "*", reason: "is no longer accepted: only named fields are" });
    }
    return differences;
  }

  #compareArrays(from: JsonSchemaObject, to: JsonSchemaObject): SchemaDifference[] {
    const sentItems = asArray(from.prefixItems);
    const acceptedItems = asArray(to.prefixItems);
    const differences: SchemaDifference[] = [];
    for (let i = 0; i < Math.max(sentItems.length, acceptedItems.length); i++) {
      const path = `[${i}]`;
      const sentItem = i < sentItems.length ? sentItems[i] : from.items;
      const acceptedItem = i < acceptedItems.length ? acceptedItems[i] : to.items;
      if (sentItem === false) {
        differences.push({ path, reason: this.#isInput ? "is a new required item" : "is gone" });
      } else if (acceptedItem !== false) {
        differences.push(...withPathPrefix(path, this.#compareSchemas(sentItem, acceptedItem)));
      } else if (this.#isInput) {
        differences.push({ path, reason: "is no longer accepted" });
      }
    }
    if (from.items !== false && to.items !== false) {
      differences.push(...withPathPrefix("[]", this.#compareSchemas(from.items, to.items)));
    }
    return differences;
  }

  /** Returns the members of a union, or the schema itself. Literals of the same type are merged into one `enum`. */
  #unionMembersOf(schema: unknown, root: JsonSchemaObject, depth = 0): readonly JsonSchemaObject[] {
    const resolvedSchema = this.#resolveSchema(schema, root);
    const union = resolvedSchema.anyOf ?? resolvedSchema.oneOf;
    const members = Array.isArray(union)
      ? depth > MAX_DEPTH
        ? [{}]
        : union.flatMap((candidate) => this.#unionMembersOf(candidate, root, depth + 1))
      : Array.isArray(resolvedSchema.type)
      ? resolvedSchema.type.map((type) => ({ ...resolvedSchema, type }))
      // Do not use the `x-type` of bytes, because old files of `muon check --save` describe bytes as any value.
      : [
        typeof resolvedSchema["x-type"] === "string" && resolvedSchema["x-type"] !== "Uint8Array"
          ? { ...resolvedSchema, type: resolvedSchema["x-type"] }
          : resolvedSchema,
      ];
    if (members.length === 1) return members;
    const literalsByType = new Map<string, Map<string, unknown>>();
    for (const literal of members.flatMap((member) => literalsOf(member) ?? [])) {
      const type = typeOfValue(literal);
      literalsByType.set(type, (literalsByType.get(type) ?? new Map()).set(JSON.stringify(literal), literal));
    }
    return [
      ...members.filter((member) => literalsOf(member) === undefined),
      ...[...literalsByType].map(([type, values]) => ({ type, enum: [...values.values()] })),
    ];
  }

  /** Resolves `$ref` and `allOf`. `{}` stands for any value. */
  #resolveSchema(schema: unknown, root: JsonSchemaObject): JsonSchemaObject {
    if (schema === false) return NO_VALUE_SCHEMA;
    if (!isObject(schema)) return {};
    const cachedSchema = this.#resolvedSchemas.get(schema);
    if (cachedSchema !== undefined) return cachedSchema;
    this.#resolvedSchemas.set(schema, {});
    const { $ref, allOf, ...rest } = schema;
    const schemasToMerge = [
      ...typeof $ref === "string" ? [this.#resolveSchema(refTargetOf($ref, root), root)] : [],
      ...asArray(allOf).map((candidate) => this.#resolveSchema(candidate, root)),
    ];
    if (Object.keys(rest).length > 0) schemasToMerge.unshift(rest);
    // Keep the same object for the same schema: recursive types are recognized by object identity.
    const resolvedSchema = $ref === undefined && allOf === undefined
      ? schema
      : schemasToMerge.length === 0
      ? {}
      : schemasToMerge.reduce(mergeAllOf);
    this.#resolvedSchemas.set(schema, resolvedSchema);
    return resolvedSchema;
  }
}

const NO_VALUE_SCHEMA: JsonSchemaObject = { not: {} };

/** Merges two schemas of an `allOf`. */
function mergeAllOf(a: JsonSchemaObject, b: JsonSchemaObject): JsonSchemaObject {
  const mergedSchema: Record<string, unknown> = { ...a, ...b };
  if (a.properties !== undefined && b.properties !== undefined) {
    const properties: Record<string, unknown> = { ...a.properties as object };
    for (const [name, schema] of Object.entries(b.properties as object)) {
      properties[name] = Object.hasOwn(properties, name) ? { allOf: [properties[name], schema] } : schema;
    }
    mergedSchema.properties = properties;
    // Remove `additionalProperties`: each schema lists only its own fields, so this keyword would forbid the fields of
    // the other schema.
    delete mergedSchema.additionalProperties;
  }
  if (a.required !== undefined && b.required !== undefined) {
    mergedSchema.required = [...asArray(a.required), ...asArray(b.required)];
  }
  return mergedSchema;
}

/** Returns the fields of an object's schema. */
export function propertiesOf(schema: JsonSchemaObject): Properties {
  const requiredNames = new Set(asArray(schema.required) as string[]);
  const properties = isObject(schema.properties) ? schema.properties : {};
  const additionalProperties = schema.additionalProperties === false
    ? false
    : isObject(schema.additionalProperties)
    ? schema.additionalProperties
    : {};
  const keys = isObject(schema.propertyNames) ? asArray(schema.propertyNames.enum) as string[] : [];
  if (keys.length === 0) {
    return {
      properties,
      required: requiredNames,
      additional: additionalProperties,
      keepsOthers: Boolean(schema.additionalProperties),
    };
  }
  // A record with a fixed set of keys is an object with these fields.
  const fields = Object.fromEntries(keys.map((key) => [key, additionalProperties]));
  return { properties: { ...fields, ...properties }, required: requiredNames, additional: false };
}

/** Whether two objects have different tags: a field whose literal values have nothing in common. */
export function hasOtherTag(a: JsonSchemaObject, b: JsonSchemaObject): boolean {
  const { properties } = propertiesOf(b);
  return Object.entries(propertiesOf(a).properties).some(([name, schema]) => {
    const otherProperty = Object.hasOwn(properties, name) ? properties[name] : undefined;
    const [literalsOfA, literalsOfB] = [schema, otherProperty].map((candidate) =>
      isObject(candidate) ? literalsOf(candidate) : undefined
    );
    return literalsOfA !== undefined && literalsOfB !== undefined && isObject(otherProperty) &&
      !literalsOfA.some((literal) => includesLiteral(otherProperty, literal));
  });
}

/**
 * Finds ranges, lengths and patterns that became narrower. This is checked only for inputs, because such a change does
 * not alter the type of an output.
 */
function narrowedLimits(from: JsonSchemaObject, to: JsonSchemaObject): SchemaDifference[] {
  const reasons: string[] = [];
  for (const range of RANGES) {
    for (const sign of [1, -1] as const) {
      const oldBound = boundOf(from, range, sign);
      const newBound = boundOf(to, range, sign);
      const isNarrower = newBound.at > oldBound.at ||
        newBound.at === oldBound.at && newBound.excluded && !oldBound.excluded;
      if (!isNarrower) continue;
      const boundPhrase = newBound.excluded
        ? (sign > 0 ? "above" : "below")
        : sign > 0
        ? "at least"
        : "at most";
      reasons.push(`must ${range.verb} ${boundPhrase} ${sign * newBound.at}${range.unit}`);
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
  /** The suffix of the keywords after `min` and `max`, such as `Length` for `minLength`. */
  readonly keywordSuffix: string;
  readonly verb: string;
  readonly unit: string;
}

const RANGES: readonly Range[] = [
  { keywordSuffix: "imum", verb: "be", unit: "" },
  { keywordSuffix: "Length", verb: "have", unit: " characters" },
  { keywordSuffix: "Items", verb: "have", unit: " items" },
];

/**
 * Returns one end of a range, and whether that value itself is excluded. `sign` is 1 for the minimum and -1 for the
 * maximum. `at` is multiplied by `sign`, so that a higher `at` is always narrower.
 */
function boundOf(
  schema: JsonSchemaObject,
  { keywordSuffix }: Range,
  sign: 1 | -1,
): { at: number; excluded: boolean } {
  const keyword = `${sign > 0 ? "min" : "max"}${keywordSuffix}`;
  const inclusiveBound = schema[keyword];
  const exclusiveBound = schema[`exclusive${keyword[0]!.toUpperCase()}${keyword.slice(1)}`];
  // Ignore what zod always adds: the limits of safe integers, and the length of a tuple.
  const isRealBound = (end: unknown): end is number =>
    typeof end === "number" && Math.abs(end) < Number.MAX_SAFE_INTEGER &&
    !(keywordSuffix === "Items" && schema.prefixItems);
  const signedBound = isRealBound(inclusiveBound) ? sign * inclusiveBound : -Infinity;
  if (!isRealBound(exclusiveBound) || sign * exclusiveBound < signedBound) {
    return { at: signedBound, excluded: false };
  }
  // For integers, above 0 means at least 1.
  return schema.type === "integer"
    ? { at: Math.max(signedBound, sign * exclusiveBound + 1), excluded: false }
    : { at: sign * exclusiveBound, excluded: true };
}

/** The values of a `const`, `enum` or `null` schema; `undefined` for any other schema. */
function literalsOf(schema: JsonSchemaObject): readonly unknown[] | undefined {
  if (Object.hasOwn(schema, "const")) return [schema.const];
  if (Array.isArray(schema.enum)) return schema.enum;
  return schema.type === "null" ? [null] : undefined;
}

function includesLiteral(schema: JsonSchemaObject, literal: unknown): boolean {
  const literals = literalsOf(schema);
  if (literals === undefined) return kindOf(schema) === typeOfValue(literal);
  return literals.some((candidate) => JSON.stringify(candidate) === JSON.stringify(literal));
}

/** Returns the type of a schema's values, or `undefined` if any type is allowed. Integers count as numbers. */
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

function typeNameOf(schema: JsonSchemaObject): string {
  const literals = literalsOf(schema);
  if (literals !== undefined) return literals.map((literal) => JSON.stringify(literal)).join(" | ");
  return typeof schema.type === "string" ? schema.type : kindOf(schema) ?? "unknown";
}

function asArray(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}
