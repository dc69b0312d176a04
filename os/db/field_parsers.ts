/**
 * Finds what parses a field of a row. Standard Schema does not describe fields, so this reads the definitions of zod and
 * valibot.
 *
 * @module
 */

import { isSchema, type StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";

/** Stands for a part of a schema that may keep or change any field, such as a function that gets the whole row. */
export const WHOLE_ROW = "whole row";

/** The vendors of muon's own schemas, which change no text of a row. */
const OWN_VENDORS: readonly string[] = ["muon", "protobuf"];

/** What parses a field, in turn, on one way through the schema of a row. */
export type FieldParsers = readonly (StandardSchemaV1 | typeof WHOLE_ROW)[];

/** The members of zod's `def`, and of valibot's schemas and actions, that lead to a field. */
interface Definition {
  readonly type?: string;
  readonly pipe?: readonly unknown[];
  readonly options?: readonly unknown[];
  readonly checks?: readonly { readonly _zod?: { readonly def: { readonly check: string } } }[];
  readonly getter?: (input: object) => unknown;
  /** The function of a codec. */
  readonly transform?: unknown;
  /** What zod does with the fields that an object does not declare. */
  readonly catchall?: { readonly def: { readonly type: string } };
  readonly innerType?: unknown;
  readonly wrapped?: unknown;
  readonly in?: unknown;
  readonly out?: unknown;
  readonly left?: unknown;
  readonly right?: unknown;
}

/** Returns the schema of a field if the schema of the row is itself an object. */
export function ownParserOf(schema: unknown, field: string): StandardSchemaV1 | undefined {
  const parser: unknown = Object(Object(schema).shape ?? Object(schema).entries)[field];
  return isSchema(parser) ? parser : undefined;
}

/** Returns the parsers of a field for each option of a union that may have the field. Without a union, that is one list. */
export function parsersOf(schema: StandardSchemaV1, field: string): FieldParsers[] {
  try {
    return waysThrough(schema, field, []).filter((parsers) => parsers.length > 0);
  } catch {
    return [[WHOLE_ROW]]; // The function of valibot's `lazy` may need a real row.
  }
}

/** @param around The schemas that contain this part. A lazy schema may contain itself. */
function waysThrough(part: unknown, field: string, around: readonly unknown[]): FieldParsers[] {
  if (around.includes(part)) return [];
  const own = ownParserOf(part, field);
  // Only the actions in a pipe of valibot are no schemas.
  const vendor = isSchema(part) ? part["~standard"].vendor : "valibot";
  const definition = definitionOf(part, vendor);
  if (definition === undefined) {
    if (own !== undefined) return [[own]];
    return OWN_VENDORS.includes(vendor) ? [[]] : [[WHOLE_ROW]];
  }
  const { type, pipe, options = [], innerType, wrapped, getter, left, right } = definition;
  const through = (inner: unknown): FieldParsers[] => waysThrough(inner, field, [...around, part]);
  if (pipe !== undefined) return inTurn(pipe.map(through));
  const inner = [innerType, wrapped, getter?.({}), definition.in, definition.out, left, right];
  return inTurn([
    [own === undefined ? [] : [own]],
    ...inner.filter((one) => one !== undefined).map(through),
    ...type === "intersect" ? options.map(through) : [],
    ...type === "union" || type === "variant" ? [options.flatMap(through)] : [],
    [changesWholeRow(definition) || (own === undefined && keepsOtherFields(definition)) ? [WHOLE_ROW] : []],
  ]);
}

/** Returns `undefined` for other libraries, and for zod before version 4. */
function definitionOf(part: unknown, vendor: string): Definition | undefined {
  if (vendor === "valibot") return part as Definition;
  return vendor === "zod" ? Object(part).def : undefined;
}

function changesWholeRow({ type, transform, checks = [] }: Definition): boolean {
  return type === "transform" || type === "raw_transform" || transform !== undefined ||
    checks.some(({ _zod }) => _zod?.def.check === "overwrite");
}

function keepsOtherFields({ type = "", catchall }: Definition): boolean {
  return ["record", "loose_object", "object_with_rest"].includes(type) ||
    (catchall?.def.type ?? "never") !== "never";
}

/** Returns each combination of the ways through steps that follow each other. */
function inTurn(steps: readonly FieldParsers[][]): FieldParsers[] {
  return steps.reduce((ways, step) => ways.flatMap((way) => step.map((next) => [...way, ...next])), [[]]);
}
