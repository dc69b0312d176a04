/**
 * What muon uses of zod's interface for library authors.
 *
 * @module
 */

/** A value that zod is validating, with the issues found so far. */
export interface ZodPayload {
  /** The value as it has been parsed so far. */
  value: unknown;
  /** The issues that have been found in the value. */
  issues: unknown[];
}

/** The context that all schemas of one validation share. muon stores its own state there, under symbols. */
export interface ZodContext {
  /** Whether the caller awaits the result. */
  readonly async?: boolean;
  [state: symbol]: unknown;
}

/** A function that runs a schema, or one step of a schema. */
export type ZodRun = (payload: ZodPayload, context: ZodContext) => ZodPayload | Promise<ZodPayload>;

/** A schema of zod 4. */
export interface ZodSchema {
  /** zod's internal members, which are meant for library authors. */
  readonly _zod: {
    readonly def: Readonly<Record<string, unknown>>;
    /** The schema that a lazy schema resolves to. */
    readonly innerType?: unknown;
    /** The values that the schema allows, if it lists them. */
    readonly values?: unknown;
    /** Checks the type of the value, and its fields or items. */
    parse: ZodRun;
    /** Calls `parse`, and then runs the checks of the whole value, such as `min`. */
    run: ZodRun;
  };
}

/** Whether a value is a schema of zod 4. */
export function isZod(schema: unknown): schema is ZodSchema {
  return typeof (schema as Partial<ZodSchema> | null | undefined)?._zod?.run === "function";
}

/** The keys of a zod definition that hold other schemas. */
const INNER_SCHEMA_KEYS = "element keyType valueType catchall rest items options left right innerType in out"
  .split(" ");

/** Whether a schema contains other schemas. Unlike {@link innerSchemasOf}, this calls no function of the program. */
export function hasInnerSchemas({ _zod: { def } }: ZodSchema): boolean {
  return def.type === "lazy" || "shape" in def || INNER_SCHEMA_KEYS.some((key) => key in def);
}

/** Returns the schemas directly inside a schema. A lazy schema or a getter may create a new schema for each level. */
export function innerSchemasOf({ _zod: { def, innerType } }: ZodSchema): ZodSchema[] {
  return [innerType, Object.values(def.shape ?? {}), ...INNER_SCHEMA_KEYS.map((key) => def[key])].flat()
    .filter(isZod);
}

/**
 * The number of parts and the depth above which a schema counts as infinite, which happens if a function creates a new
 * schema for each level. The depth matters because zod later recurses through all levels that a search has created.
 */
export const SCHEMA_SIZE_LIMITS = { parts: 10_000, depth: 100 } as const;
