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
    /** The version of zod that has created the schema. */
    readonly version: Readonly<Record<"major" | "minor" | "patch", number>>;
    /** The class of the schema. */
    readonly constr: new (def: object) => ZodSchema;
    /** The schema whose metadata this one inherits. */
    parent?: ZodSchema;
    /** The schema that a lazy schema resolves to. */
    readonly innerType?: unknown;
    /** The values that the schema allows, if it lists them. */
    readonly values?: unknown;
    /** Checks the type of the value, and its fields or items. */
    parse: ZodRun;
    /** Calls `parse`, and then runs the checks of the whole value, such as `min`. */
    run: ZodRun & {
      /** The function that is not compiled, if `zod/compile` has replaced it. */
      readonly __originalRun?: ZodRun;
    };
  };
}

/** Whether a value is a schema of zod 4. */
export function isZod(schema: unknown): schema is ZodSchema {
  return typeof (schema as Partial<ZodSchema> | null | undefined)?._zod?.run === "function";
}

/**
 * Returns what is wrong with the version of zod that has created a schema, as the rest of a sentence about the schema. Bun
 * and Deno do not enforce the range in muon's manifest. Earlier versions do not describe their schemas, so dates and
 * uploads would fail.
 */
export function zodVersionProblem(
  schema: { readonly "~standard": { readonly vendor: string } },
): string | undefined {
  if (schema["~standard"].vendor !== "zod") return undefined;
  if (!isZod(schema)) {
    return 'is from zod 3, and muon needs zod 4.2 or later: install it, and import "zod", not "zod/v3"';
  }
  const { major, minor, patch } = schema._zod.version;
  return major === 4 && minor < 2
    ? `is from zod ${major}.${minor}.${patch}, and muon needs zod 4.2 or later: upgrade zod`
    : undefined;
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
 * Returns a copy of a schema that is not compiled, and whose inner schemas are replaced. Fields and the target of a lazy
 * schema are replaced at their first use, because they may lead back to the schema.
 */
export function copyOfZod(schema: ZodSchema, replace: (innerSchema: ZodSchema) => ZodSchema): ZodSchema {
  const { def, constr } = schema._zod;
  // Copy the descriptors, because a default value may be a getter that gives each use a new value.
  const members: PropertyDescriptorMap = Object.getOwnPropertyDescriptors(def);
  const set = (key: string, value: unknown): void => {
    members[key] = { value, enumerable: true, writable: true, configurable: true };
  };
  const replaced = (part: unknown): unknown =>
    Array.isArray(part) ? part.map(replaced) : isZod(part) ? replace(part) : part;
  // Keep the schema of a record's keys: `partialRecord` changes it outside of its definition.
  const keys = INNER_SCHEMA_KEYS.filter((key) => key in def && (key !== "keyType" || def.type === "map"));
  for (const key of keys) set(key, replaced(def[key]));
  if (def.type === "lazy") {
    set("getter", () => replaced(schema._zod.innerType));
    delete members._cachedInner;
  }
  if ("shape" in def) {
    const shape = def.shape as Readonly<Record<PropertyKey, unknown>>;
    const fields = Reflect.ownKeys(shape).map((
      key,
    ) => [key, { get: () => replaced(shape[key]), enumerable: true }]);
    set("shape", Object.defineProperties({}, Object.fromEntries(fields)));
  }
  const copy = new constr(Object.defineProperties({}, members));
  copy._zod.parent = schema;
  copy._zod.run = copy._zod.run.__originalRun ?? copy._zod.run;
  return copy;
}

/**
 * The number of parts and the depth above which a schema counts as infinite, which happens if a function creates a new
 * schema for each level. The depth matters because zod later recurses through all levels that a search has created.
 */
export const SCHEMA_SIZE_LIMITS = { parts: 10_000, depth: 100 } as const;
