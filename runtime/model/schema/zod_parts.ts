/**
 * What muon uses of zod's interface for library authors.
 *
 * @module
 */

/** A value on its way through a schema. */
export interface ZodPayload {
  /** The value so far. */
  value: unknown;
  /** What is wrong with it. */
  issues: unknown[];
}

/** What all schemas of one validation share. muon keeps its own state there, under symbols. */
export interface ZodContext {
  /** Whether the caller awaits the result. */
  readonly async?: boolean;
  [state: symbol]: unknown;
}

/** Runs a schema, or a step of it. */
export type ZodRun = (payload: ZodPayload, context: ZodContext) => ZodPayload | Promise<ZodPayload>;

/** A schema of zod 4. */
export interface ZodSchema {
  /** The members for library authors. */
  readonly _zod: {
    readonly def: Readonly<Record<string, unknown>>;
    /** What a lazy schema stands for. */
    readonly innerType?: unknown;
    /** The values that it allows, if it lists them. */
    readonly values?: unknown;
    /** Checks the type and the parts. */
    parse: ZodRun;
    /** Calls `parse`, and then the checks of the whole, such as `min`. */
    run: ZodRun;
  };
}

/** Whether a value is a schema of zod 4. */
export function isZod(schema: unknown): schema is ZodSchema {
  return typeof (schema as Partial<ZodSchema> | null | undefined)?._zod?.run === "function";
}

/** The members of a definition that hold other schemas. */
const INNER = "element keyType valueType catchall rest items options left right innerType in out".split(" ");

/** Whether a schema contains others. Unlike {@link innerOf}, this calls no function of the program. */
export function hasInner({ _zod: { def } }: ZodSchema): boolean {
  return def.type === "lazy" || "shape" in def || INNER.some((key) => key in def);
}

/** Returns the schemas directly inside of a schema. A lazy schema or a getter may create a new one for each level. */
export function innerOf({ _zod: { def, innerType } }: ZodSchema): ZodSchema[] {
  return [innerType, Object.values(def.shape ?? {}), ...INNER.map((key) => def[key])].flat().filter(isZod);
}

/**
 * The size above which a schema counts as endless: a function may create a new schema for each level. zod later recurses through
 * all levels that a search has created.
 */
export const ENDLESS = { parts: 10_000, depth: 100 } as const;
