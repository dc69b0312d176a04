/**
 * Finds the strings in a JSON value that a schema can accept only as dates, and converts them. Any other string must
 * reach the schema unchanged.
 *
 * @module
 */

import { DATE_REPLACEMENT, dateOf, dateOrText, inputShapeOf } from "./json_input.ts";
import { Shape } from "./json_shape.ts";
import { type AnySchema, jsonSchema, LENIENT, LENIENT_VALIBOT } from "./schema.ts";
import { innerSchemasOf, isZod, SCHEMA_SIZE_LIMITS, type ZodSchema } from "./zod_parts.ts";

type ZodDefinition = ZodSchema["_zod"]["def"];

/** How a schema uses dates, as far as that is known without converting it to JSON Schema. */
export interface DateUse {
  /** Whether the schema may contain a date. */
  readonly hasDates: boolean;
  /** Whether the schema may contain a date that does not accept a string. */
  readonly needsDates: boolean;
  /**
   * Whether date strings should be converted before the schema first runs, because that may save a second run, or
   * prevent the loss of a date.
   */
  readonly convertsFirst: boolean;
  /** Whether the schema contains a `preprocess`. */
  readonly hasPreprocess: boolean;
  /** Whether the JSON Schema shows all strings that the schema accepts. */
  readonly isExact: boolean;
}

/** The shapes that show where a schema has dates. */
interface DateShapes {
  /** The shape that the schema declares. */
  readonly declared: Shape;
  /**
   * The shape of what the schema really accepts. It differs from `declared` where a part, such as a `preprocess` or a
   * `catch`, accepts more than it declares.
   */
  readonly accepted: Shape;
}

const dateUseCache = new WeakMap<AnySchema, DateUse>();
const dateShapesCache = new WeakMap<AnySchema, DateShapes>();

/**
 * Returns how a schema uses dates. Check this before converting the schema to JSON Schema, because that conversion
 * calls the functions of the schema's defaults, which may count their calls.
 */
export function dateUseOf(schema: AnySchema): DateUse {
  let dateUse = dateUseCache.get(schema);
  if (dateUse === undefined) dateUseCache.set(schema, dateUse = findDateUse(schema));
  return dateUse;
}

function findDateUse(schema: AnySchema): DateUse {
  const hasJsonSchema = schema["~standard"].jsonSchema !== undefined;
  if (!hasJsonSchema || !isZod(schema)) {
    return {
      hasDates: hasJsonSchema,
      needsDates: hasJsonSchema,
      convertsFirst: hasJsonSchema,
      hasPreprocess: false,
      isExact: false,
    };
  }
  const definitions = definitionsIn(schema, () => true);
  const hasType = (wantedType: string): boolean => definitions.some(({ type }) => type === wantedType);
  const isStrictDate = ({ type, coerce }: ZodDefinition): boolean => type === "date" && coerce !== true;
  const hasPreprocess = definitions.some(isPreprocess);
  const definitionsOutsidePreprocess = hasPreprocess
    ? definitionsIn(schema, (def) => !isPreprocess(def))
    : definitions;
  return {
    hasDates: hasType("date"),
    needsDates: definitions.some(isStrictDate),
    convertsFirst: definitionsOutsidePreprocess.some(isStrictDate) &&
      (!hasPreprocess || hasType("union") || hasType("catch")),
    hasPreprocess,
    isExact: !hasPreprocess && !hasType("catch"),
  };
}

/**
 * Returns the shapes that show where a schema has dates, or `undefined` if the value needs no conversion before the
 * first run.
 */
function dateShapesFor(schema: AnySchema, value: unknown): DateShapes | undefined {
  const cachedShapes = dateShapesCache.get(schema);
  if (cachedShapes !== undefined || !dateUseOf(schema).convertsFirst || !hasDateText(value)) {
    return cachedShapes;
  }
  const declaredShape = inputShapeOf(schema);
  const isExact = dateUseOf(schema).isExact || !declaredShape.contains(DATE_REPLACEMENT.appliesTo);
  dateShapesCache.set(schema, {
    declared: declaredShape,
    accepted: isExact ? declaredShape : acceptedShapeOf(schema),
  });
  return dateShapesCache.get(schema);
}

function hasDateText(value: unknown): boolean {
  const valuesToVisit = new Set([value]);
  for (const part of valuesToVisit) {
    if (typeof part === "string" && dateOf(part) !== undefined) return true;
    if (Array.isArray(part) || isPlainObject(part)) {
      for (const nestedValue of Object.values(part)) valuesToVisit.add(nestedValue);
    }
  }
  return false;
}

function acceptedShapeOf(schema: AnySchema): Shape {
  const options = ACCEPTED_SHAPE_OPTIONS[schema["~standard"].vendor];
  return options === undefined ? Shape.ANY : Shape.of(jsonSchema(schema, "input", options).schema);
}

/**
 * Returns the definitions of the parts of a zod schema, and descends only where `shouldEnter` allows. Returns an empty
 * list if the schema exceeds the limits of size or depth, as an infinite schema does, or if a lazy part throws. An
 * infinite or throwing schema has no JSON Schema either.
 */
function definitionsIn(schema: ZodSchema, shouldEnter: (def: ZodDefinition) => boolean): ZodDefinition[] {
  const depthsBySchema = new Map([[schema, 0]]);
  try {
    for (const [part, depth] of depthsBySchema) {
      if (depthsBySchema.size > SCHEMA_SIZE_LIMITS.parts || depth > SCHEMA_SIZE_LIMITS.depth) return [];
      if (!shouldEnter(part._zod.def)) continue;
      for (const innerSchema of innerSchemasOf(part)) {
        if (!depthsBySchema.has(innerSchema)) depthsBySchema.set(innerSchema, depth + 1);
      }
    }
  } catch {
    return [];
  }
  return Array.from(depthsBySchema.keys(), (part) => part._zod.def);
}

function isPreprocess({ in: first }: ZodDefinition): boolean {
  return isZod(first) && first._zod.def.type === "transform";
}

/**
 * For each schema library, the converter options with which its JSON Schema shows the parts that accept more than they
 * declare.
 */
const ACCEPTED_SHAPE_OPTIONS: Readonly<Record<string, typeof LENIENT | typeof LENIENT_VALIBOT>> = {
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
      // Allow arrays, too, because valibot accepts an array where it expects an object.
      ...context.valibotSchema.type === "loose_object" &&
        { type: ["object", "array"], additionalProperties: {} },
      ..."fallback" in context.valibotSchema && { "x-caught": true },
    }),
  } as typeof LENIENT_VALIBOT,
};

/** The result of {@link withDates}. */
export interface WithDates {
  /** A copy of the value with dates, or the value itself if no string was converted. */
  readonly value: unknown;
  /**
   * Whether a date string was left unconverted, because a `preprocess` or another member of a union may accept it as a
   * string.
   */
  readonly hasAmbiguousStrings: boolean;
}

/**
 * Converts date strings to dates wherever no part of the schema could accept them as strings. Does not change the given
 * value.
 */
export function withDates(schema: AnySchema, rootValue: unknown): WithDates {
  const rootShapes = dateShapesFor(schema, rootValue);
  if (rootShapes?.declared.contains(DATE_REPLACEMENT.appliesTo) !== true) {
    return { value: rootValue, hasAmbiguousStrings: false };
  }
  let hasDoubts = false;
  const ancestors: unknown[] = [];
  const convertDates = (value: unknown, declared: Shape, accepted: Shape): unknown => {
    if (typeof value === "string") {
      const date = dateAt(declared, value);
      if (date === value || accepted === declared || dateAt(accepted, value) !== value) return date;
      hasDoubts = true;
      return value;
    }
    const isList = Array.isArray(value);
    // Stop at objects that are not plain, and at cycles: an interceptor may have put any object into an event, even an
    // object that contains itself.
    if (!isList && !isPlainObject(value) || ancestors.includes(value)) return value;
    ancestors.push(value);
    let container = value as Record<string | number, unknown>;
    const narrowedDeclaredShape = declared.narrowed(value);
    const narrowedAcceptedShape = accepted.narrowed(value);
    for (
      const key of isList
        ? value.keys()
        : narrowedDeclaredShape.keysContaining(DATE_REPLACEMENT.appliesTo, value)
    ) {
      const innerShape = typeof key === "number"
        ? narrowedDeclaredShape.item(key)
        : narrowedDeclaredShape.field(key) ?? narrowedDeclaredShape.others;
      if (innerShape === undefined || !innerShape.contains(DATE_REPLACEMENT.appliesTo)) continue;
      const convertedPart = convertDates(container[key], innerShape, narrowedAcceptedShape.part(key));
      if (convertedPart === container[key]) continue;
      if (container === value) container = Object(isList ? [...value] : { ...container });
      container[key] = convertedPart;
    }
    ancestors.pop();
    return container;
  };
  const value = convertDates(rootValue, rootShapes.declared, rootShapes.accepted);
  return { value, hasAmbiguousStrings: hasDoubts };
}

function dateAt(shape: Shape, text: string): unknown {
  return DATE_REPLACEMENT.appliesTo(shape) ? dateOrText(shape, text) : text;
}

/** Whether a value is an object as `JSON.parse` creates it. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
