/**
 * Finds the schemas that parse one field of a row. Standard Schema does not describe fields, so this module reads the
 * internal definitions of zod and valibot.
 *
 * @module
 */

import { isSchema, type StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";

/** A marker for a part of a schema that may keep or change any field, such as a function that receives the whole row. */
export const WHOLE_ROW = "whole row";

/** The vendor names of muon's own schemas. These schemas never change a string in a row. */
const MUON_VENDORS: readonly string[] = ["muon", "protobuf"];

/** The parsers that a field passes through, in order, on one path through the schema of a row. */
export type FieldParsers = readonly (StandardSchemaV1 | typeof WHOLE_ROW)[];

/**
 * The properties of zod's `def`, and of valibot's schemas and actions, through which the schema of a field can be
 * reached.
 */
interface SchemaDefinition {
  readonly type?: string;
  readonly pipe?: readonly unknown[];
  readonly options?: readonly unknown[];
  readonly checks?: readonly { readonly _zod?: { readonly def: { readonly check: string } } }[];
  readonly getter?: (input: object) => unknown;
  /** The transform function of a codec. */
  readonly transform?: unknown;
  /** The zod schema for the fields that an object does not declare. */
  readonly catchall?: { readonly def: { readonly type: string } };
  readonly innerType?: unknown;
  readonly wrapped?: unknown;
  readonly in?: unknown;
  readonly out?: unknown;
  readonly left?: unknown;
  readonly right?: unknown;
}

/** Returns the schema of a field if the row's schema is an object schema that declares the field directly. */
export function directParserOf(schema: unknown, field: string): StandardSchemaV1 | undefined {
  const parser: unknown = Object(Object(schema).shape ?? Object(schema).entries)[field];
  return isSchema(parser) ? parser : undefined;
}

/** Returns the actions in the pipe of one of valibot's parsers. valibot has no JSON Schema that would show them. */
export function valibotActionsOf(
  parser: unknown,
): { readonly type: string; readonly requirement?: unknown }[] {
  const { type = "", pipe, wrapped, requirement } = Object(parser);
  return [{ type, requirement }, ...[...pipe ?? [], ...wrapped ? [wrapped] : []].flatMap(valibotActionsOf)];
}

/**
 * Returns the parsers of a field: one list for each option of a union that may have the field, or a single list if
 * there is no union.
 */
export function fieldParsersOf(schema: StandardSchemaV1, field: string): FieldParsers[] {
  try {
    return pathsThrough(schema, field, []).filter((parsers) => parsers.length > 0);
  } catch {
    return [[WHOLE_ROW]]; // The function of valibot's `lazy` may throw if it gets no real row.
  }
}

/**
 * Returns the parsers of a field on each path through a part of a schema.
 *
 * @param enclosing The schemas that contain this part. They end the recursion, because a lazy schema may contain
 *   itself.
 */
function pathsThrough(part: unknown, field: string, enclosing: readonly unknown[]): FieldParsers[] {
  if (enclosing.includes(part)) return [];
  const directParser = directParserOf(part, field);
  // A part that is not a Standard Schema can only be an action in a valibot pipe.
  const vendor = isSchema(part) ? part["~standard"].vendor : "valibot";
  const definition = definitionOf(part, vendor);
  if (definition === undefined) {
    if (directParser !== undefined) return [[directParser]];
    return MUON_VENDORS.includes(vendor) ? [[]] : [[WHOLE_ROW]];
  }
  const { type, pipe, options = [], innerType, wrapped, getter, left, right } = definition;
  const pathsOf = (innerSchema: unknown): FieldParsers[] =>
    pathsThrough(innerSchema, field, [...enclosing, part]);
  if (pipe !== undefined) return combineSteps(pipe.map(pathsOf));
  const innerSchemas = [innerType, wrapped, getter?.({}), definition.in, definition.out, left, right];
  return combineSteps([
    [directParser === undefined ? [] : [directParser]],
    ...innerSchemas.filter((child) => child !== undefined).map(pathsOf),
    ...type === "intersect" ? options.map(pathsOf) : [],
    ...type === "union" || type === "variant" ? [options.flatMap(pathsOf)] : [],
    [
      changesWholeRow(definition) || (directParser === undefined && keepsOtherFields(definition))
        ? [WHOLE_ROW]
        : [],
    ],
  ]);
}

/**
 * Returns the internal definition of a zod or valibot schema. Returns `undefined` for other libraries, and for zod
 * before version 4.
 */
function definitionOf(part: unknown, vendor: string): SchemaDefinition | undefined {
  if (vendor === "valibot") return part as SchemaDefinition;
  return vendor === "zod" ? Object(part).def : undefined;
}

function changesWholeRow({ type, transform, checks = [] }: SchemaDefinition): boolean {
  return type === "transform" || type === "raw_transform" || transform !== undefined ||
    checks.some(({ _zod }) => _zod?.def.check === "overwrite");
}

function keepsOtherFields({ type = "", catchall }: SchemaDefinition): boolean {
  return ["record", "loose_object", "object_with_rest"].includes(type) ||
    (catchall?.def.type ?? "never") !== "never";
}

/** Combines consecutive steps, each with alternative paths, into all possible paths through them. */
function combineSteps(steps: readonly FieldParsers[][]): FieldParsers[] {
  return steps.reduce((paths, step) => paths.flatMap((path) => step.map((next) => [...path, ...next])), [[]]);
}
