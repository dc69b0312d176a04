/**
 * Finds the texts in a JSON value that a schema can only take as dates. Any other text must reach the schema as it is.
 *
 * @module
 */

import { dateOf, dateOrText, DATES, inputShapeOf } from "./json_input.ts";
import { Shape } from "./json_shape.ts";
import { type AnySchema, jsonSchema, LENIENT, LENIENT_VALIBOT } from "./schema.ts";
import { ENDLESS, innerOf, isZod, type ZodSchema } from "./zod_parts.ts";

type Definition = ZodSchema["_zod"]["def"];

/** What is known of a schema without its JSON Schema. */
export interface DateUse {
  /** Whether it may have any date. */
  readonly hasDates: boolean;
  /** Whether it may have a date that refuses a text. */
  readonly needsDates: boolean;
  /** Whether a conversion before its first run may save a run or a date. */
  readonly convertsFirst: boolean;
  /** Whether it has a `preprocess`. */
  readonly hasPreprocess: boolean;
  /** Whether its JSON Schema shows all texts that it takes. */
  readonly isExact: boolean;
}

/** Where a schema has dates. */
interface DatePlaces {
  /** What the schema declares. */
  readonly declared: Shape;
  /** The same, but a part that takes more than it declares says so. */
  readonly accepted: Shape;
}

const uses = new WeakMap<AnySchema, DateUse>();
const places = new WeakMap<AnySchema, DatePlaces>();

/** Ask this before you convert a schema to JSON Schema: that calls the functions of its defaults, which may count their calls. */
export function dateUseOf(schema: AnySchema): DateUse {
  let use = uses.get(schema);
  if (use === undefined) uses.set(schema, use = findUse(schema));
  return use;
}

function findUse(schema: AnySchema): DateUse {
  const may = schema["~standard"].jsonSchema !== undefined;
  if (!may || !isZod(schema)) {
    return { hasDates: may, needsDates: may, convertsFirst: may, hasPreprocess: false, isExact: false };
  }
  const all = definitionsIn(schema, () => true);
  const has = (wanted: string): boolean => all.some(({ type }) => type === wanted);
  const isStrict = ({ type, coerce }: Definition): boolean => type === "date" && coerce !== true;
  const hasPreprocess = all.some(isPreprocess);
  const outside = hasPreprocess ? definitionsIn(schema, (def) => !isPreprocess(def)) : all;
  return {
    hasDates: has("date"),
    needsDates: all.some(isStrict),
    convertsFirst: outside.some(isStrict) && (!hasPreprocess || has("union") || has("catch")),
    hasPreprocess,
    isExact: !hasPreprocess && !has("catch"),
  };
}

/** Returns `undefined` if a value needs no conversion before the first run. */
function placesFor(schema: AnySchema, value: unknown): DatePlaces | undefined {
  const known = places.get(schema);
  if (known !== undefined || !dateUseOf(schema).convertsFirst || !hasDateText(value)) return known;
  const declared = inputShapeOf(schema);
  const isExact = dateUseOf(schema).isExact || !declared.contains(DATES.where);
  places.set(schema, { declared, accepted: isExact ? declared : acceptedShapeOf(schema) });
  return places.get(schema);
}

function hasDateText(value: unknown): boolean {
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part === "string" && dateOf(part) !== undefined) return true;
    if (Array.isArray(part) || isPlainObject(part)) {
      for (const inner of Object.values(part)) parts.add(inner);
    }
  }
  return false;
}

function acceptedShapeOf(schema: AnySchema): Shape {
  const options = ACCEPTED[schema["~standard"].vendor];
  return options === undefined ? Shape.ANY : Shape.of(jsonSchema(schema, "input", options).schema);
}

/** Returns none if the schema is endless, or if a lazy part throws. Such a schema has no JSON Schema either. */
function definitionsIn(schema: ZodSchema, enters: (def: Definition) => boolean): Definition[] {
  const parts = new Map([[schema, 0]]);
  try {
    for (const [part, depth] of parts) {
      if (parts.size > ENDLESS.parts || depth > ENDLESS.depth) return [];
      if (!enters(part._zod.def)) continue;
      for (const inner of innerOf(part)) if (!parts.has(inner)) parts.set(inner, depth + 1);
    }
  } catch {
    return [];
  }
  return Array.from(parts.keys(), (part) => part._zod.def);
}

function isPreprocess({ in: first }: Definition): boolean {
  return isZod(first) && first._zod.def.type === "transform";
}

/** The options with which each library's JSON Schema shows the parts that take more than they declare. */
const ACCEPTED: Readonly<Record<string, typeof LENIENT | typeof LENIENT_VALIBOT>> = {
  zod: {
    ...LENIENT,
    override(context) {
      LENIENT.override(context);
      const { zodSchema: { _zod: { def } }, jsonSchema: json } = context;
      if (isPreprocess(def)) { for (const keyword of Object.keys(json)) delete json[keyword]; }
      if (def.type === "catch") json["x-caught"] = true;
    },
  },
  valibot: {
    ...LENIENT_VALIBOT,
    overrideSchema: (context) => ({
      ...LENIENT_VALIBOT.overrideSchema(context) ?? context.jsonSchema,
      // valibot takes an array for an object.
      ...context.valibotSchema.type === "loose_object" &&
        { type: ["object", "array"], additionalProperties: {} },
      ..."fallback" in context.valibotSchema && { "x-caught": true },
    }),
  } as typeof LENIENT_VALIBOT,
};

/** The result of {@link withDates}. */
export interface WithDates {
  /** A copy of the value, or the value itself if no text has become a date. */
  readonly value: unknown;
  /** Whether a text at the place of a date has stayed, because a `preprocess` or another option of a union may take it. */
  readonly hasDoubts: boolean;
}

/** Turns the texts into dates that no part of the schema could take as texts. Does not change the given value. */
export function withDates(schema: AnySchema, whole: unknown): WithDates {
  const root = placesFor(schema, whole);
  if (root?.declared.contains(DATES.where) !== true) return { value: whole, hasDoubts: false };
  let hasDoubts = false;
  const around: unknown[] = [];
  const visit = (value: unknown, declared: Shape, accepted: Shape): unknown => {
    if (typeof value === "string") {
      const date = dateAt(declared, value);
      if (date === value || accepted === declared || dateAt(accepted, value) !== value) return date;
      hasDoubts = true;
      return value;
    }
    const isList = Array.isArray(value);
    // An interceptor may have put any object into an event, also one that contains itself.
    if (!isList && !isPlainObject(value) || around.includes(value)) return value;
    around.push(value);
    let parts = value as Record<string | number, unknown>;
    const [own, all] = [declared.narrowed(value), accepted.narrowed(value)];
    for (const key of isList ? value.keys() : Object.keys(parts)) {
      const inner = typeof key === "number" ? own.item(key) : own.field(key) ?? own.others;
      if (inner === undefined || !inner.contains(DATES.where)) continue;
      const part = visit(parts[key], inner, all.part(key));
      if (part === parts[key]) continue;
      if (parts === value) parts = Object(isList ? [...value] : { ...parts });
      parts[key] = part;
    }
    around.pop();
    return parts;
  };
  const value = visit(whole, root.declared, root.accepted);
  return { value, hasDoubts };
}

function dateAt(shape: Shape, text: string): unknown {
  return DATES.where(shape) ? dateOrText(shape, text) : text;
}

/** Whether a value is an object as `JSON.parse` creates it. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
