/**
 * Schemas of any library that supports Standard Schema, and validation with them.
 *
 * @module
 */

import { messageOf, MuonError, textOf, withOrigin } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import { isPromise } from "../util/async.ts";
import { messageWithoutSecret } from "./internal/issue_messages.ts";
import { runBounded } from "./large_values.ts";
import { MAX_ISSUES } from "./limited_zod.ts";
import { runSchema } from "./rejections.ts";
import { zodVersionProblem } from "./zod_parts.ts";
import { markingChecks } from "./internal/text_checks.ts";

/**
 * The interface of {@link https://standardschema.dev | Standard Schema} v1, copied as the standard suggests. zod,
 * valibot and arktype implement it.
 */
export interface StandardSchemaV1<Input = unknown, Output = Input> {
  /** The Standard Schema properties. */
  readonly "~standard": StandardProps<Input, Output>;
}

/** The properties of a Standard Schema. */
export interface StandardProps<Input = unknown, Output = Input> {
  /** Version of the standard. */
  readonly version: 1;
  /** Name of the library. */
  readonly vendor: string;
  /** Validates a value. Returns the parsed value or the issues. */
  readonly validate: (
    value: unknown,
    options?: { readonly libraryOptions?: Record<string, unknown> | undefined } | undefined,
  ) => StandardResult<Output> | Promise<StandardResult<Output>>;
  /** The inferred types, for the compiler only. */
  readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  /** Converts the schema to JSON Schema, if the library supports Standard JSON Schema. */
  readonly jsonSchema?: {
    readonly input: (options: JsonSchemaOptions) => Record<string, unknown>;
    readonly output: (options: JsonSchemaOptions) => Record<string, unknown>;
  };
}

/** Options of Standard JSON Schema. */
export interface JsonSchemaOptions {
  /** Version of JSON Schema. */
  readonly target: string;
  /** Options of the library. */
  readonly libraryOptions?: Record<string, unknown> | undefined;
}

/** Result of a validation: the parsed value, or the issues. */
export type StandardResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly StandardIssue[] };

/** One problem that a validation found. */
export interface StandardIssue {
  /** Description of the problem. */
  readonly message: string;
  /** Path of the wrong field. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** Any schema. */
// deno-lint-ignore no-explicit-any
export type AnySchema = StandardSchemaV1<any, any>;

/**
 * Whether a value is a Standard Schema. It may be a function, as in arktype.
 *
 * @example
 * ```ts
 * isSchema(z.string()); // true
 * ```
 */
export function isSchema(value: unknown): value is AnySchema {
  if ((typeof value !== "object" && typeof value !== "function") || value === null) return false;
  const standard = (value as Partial<AnySchema>)["~standard"];
  return typeof standard === "object" && standard !== null && typeof standard.validate === "function";
}

/**
 * Returns what is wrong with the schema in a field, or `undefined` if it is valid or the field does not exist. A field
 * that exists but is `undefined` is an error, because every value would pass. Circular imports cause this in bundled
 * code.
 *
 * @param holder Object that has the field.
 * @param field Name of the field.
 *
 * @example
 * ```ts
 * schemaProblem({ input: undefined }, "input"); // "input must be a Standard Schema …"
 * ```
 */
export function schemaProblem(holder: object, field: string): string | undefined {
  if (!(field in holder)) return undefined;
  const schema = (holder as Readonly<Record<string, unknown>>)[field];
  if (isSchema(schema)) {
    const problem = zodVersionProblem(schema);
    return problem && `${field} ${problem}`;
  }
  return `${field} must be a Standard Schema (zod 4.2 or later, valibot, arktype): current value is ` +
    (schema === undefined
      ? "undefined (do two files import each other?); leave it out to accept anything"
      : schema === null
      ? "null"
      : typeof schema);
}

/**
 * Validates a value. Returns a promise only if the library does.
 *
 * @param what Name of the value for the error message: `input of Greeter.Hello`.
 * @param status Status of the error. @default {"invalid_argument"}
 * @returns The parsed value.
 * @throws {MuonError} With `status`, if the value is not valid. `detail` and `details` have the paths and messages.
 *
 * @example
 * ```ts
 * validate(z.object({ name: z.string() }), { name: "John" }, "input of Greeter.Hello");
 * ```
 */
export function validate(
  schema: AnySchema,
  value: unknown,
  what: string,
  status: "invalid_argument" | "internal" = "invalid_argument",
): unknown {
  const result = status === "internal" ? runSchema(schema, value) : runBounded(schema, value);
  return valueOfResult(result, { what, status, value });
}

/** Whether a schema accepts a value. False if the schema throws or is asynchronous. */
export function accepts(schema: AnySchema, value: unknown): boolean {
  try {
    const result = runSchema(schema, value);
    if (!isPromise(result)) return result.issues === undefined;
    Promise.resolve(result).catch(() => {});
  } catch {
    // The schema is user code and may throw.
  }
  return false;
}

const DATE_HINT =
  ". In JSON, a method takes a date as 2026-01-31, or with time and offset as 2026-01-31T12:00:00Z";

/** zod and valibot name the type that they miss in the field `expected`. */
export function expectsDate(issue: object): boolean {
  const { expected } = issue as { readonly expected?: unknown };
  return expected === "date" || expected === "Date";
}

/** The validation that a result comes from. */
export interface Validation {
  /** The name of the value, for the error. */
  readonly what: string;
  /** The status of the error. */
  readonly status: "invalid_argument" | "internal";
  /** The value that was validated. */
  readonly value: unknown;
  /** Advice that ends the message, with its leading punctuation. @default {none} */
  readonly hint?: string | undefined;
}

/** Returns the parsed value in the result of a schema, or throws as {@link validate} does. */
export function valueOfResult(
  result: StandardResult<unknown> | Promise<StandardResult<unknown>>,
  validation: Validation,
): unknown {
  const { what, status, value } = validation;
  // Convert it to a real promise first: another `then` may return something else, which would count as a valid value.
  if (isPromise(result)) {
    return Promise.resolve(result).then((settled) => valueOfResult(settled, validation));
  }
  if (typeof result !== "object" || result === null) throw noResult(what, result);
  if (result.issues === undefined) {
    if ("value" in result) return result.value;
    throw noResult(what, result);
  }
  if (!Array.isArray(result.issues)) throw noResult(what, result);
  const { length } = result.issues;
  const issues = result.issues.slice(0, 50).map((issue) => ({
    path: pathOf(issue),
    message: messageWithoutSecret(issue, value),
  }));
  const shown = issues.slice(0, 5).map(({ path, message }) => `${path === "" ? "(root)" : path}: ${message}`);
  const more = length > MAX_ISSUES ? "; and many more" : length > 5 ? `; and ${length - 5} more` : "";
  const hint = status === "invalid_argument" && result.issues.slice(0, 5).some(expectsDate)
    ? DATE_HINT
    : validation.hint ?? "";
  const error = ownError(
    status,
    `The ${what} does not fit its schema: ${shown.join("; ")}${more}${hint}`,
    {
      details: [{ type: "muon.Issues", value: issues }],
    },
  );
  throw withOrigin(error, { refusedValue: what });
}

/** A validation without a result must fail, or unchecked values would pass. */
function noResult(what: string, result: unknown): MuonError {
  return new MuonError(
    "internal",
    `The schema of the ${what} returned neither a value nor issues, as Standard Schema asks for: it returned ${
      textOf(result)
    }`,
  );
}

function pathOf(issue: StandardIssue): string {
  let path = "";
  for (const part of issue.path ?? []) {
    const key = typeof part === "object" ? part.key : part;
    path += typeof key === "number" ? `[${key}]` : path === "" ? String(key) : `.${String(key)}`;
  }
  return path;
}

/** A JSON Schema, or an empty one and the reason why there is none. */
export interface JsonSchema {
  /** The schema; `{}`, which allows any value, if there is none. */
  readonly schema: Record<string, unknown>;
  /** Why the schema or a part of it is empty. */
  readonly note?: string;
}

/** TypeScript's names of the types of zod and valibot that get the annotation `x-type`. */
const NATIVE_TYPES: Readonly<Record<string, string>> = { date: "Date", bigint: "bigint" };

/**
 * With these options, zod converts types that JSON Schema does not have to `{}`, and keeps the rest. Dates and bigints
 * get `x-type`, and `x-coerce` if they accept other types too. So do bytes.
 */
export const LENIENT = {
  unrepresentable: "any",
  override({ zodSchema: { _zod: { def, bag } }, jsonSchema }: {
    readonly zodSchema: {
      readonly _zod: {
        readonly def: { readonly type: string; readonly coerce?: boolean };
        readonly bag?: { readonly Class?: unknown };
      };
    };
    readonly jsonSchema: Record<string, unknown>;
  }) {
    const type = bag?.Class === Uint8Array ? "Uint8Array" : NATIVE_TYPES[def.type];
    if (type !== undefined) Object.assign(jsonSchema, { "x-type": type }, def.coerce && { "x-coerce": true });
  },
};

/** The same for valibot's converter. */
export const LENIENT_VALIBOT = {
  errorMode: "ignore",
  overrideSchema({ valibotSchema, jsonSchema }: {
    readonly valibotSchema: { readonly type: string; readonly class?: unknown };
    readonly jsonSchema: Record<string, unknown>;
  }) {
    const type = valibotSchema.class === Uint8Array ? "Uint8Array" : NATIVE_TYPES[valibotSchema.type];
    return type === undefined ? undefined : { ...jsonSchema, "x-type": type };
  },
};

/**
 * Converts a schema to JSON Schema (draft 2020-12). Returns `{}` and a note if the library does not support Standard
 * JSON Schema, or if JSON Schema cannot express the schema. With zod and valibot, only the part that cannot be
 * expressed is `{}`.
 *
 * @param schema Any Standard Schema, or none.
 * @param side Whether to describe what the schema accepts (`input`) or what it returns (`output`).
 * @param libraryOptions Options of the schema's library.
 *
 * @example
 * ```ts
 * jsonSchema(z.object({ id: z.string() }), "input").schema.type; // "object"
 * ```
 */
export function jsonSchema(
  schema: AnySchema | undefined,
  side: "input" | "output",
  libraryOptions?: Record<string, unknown>,
): JsonSchema {
  if (schema === undefined) return { schema: {} };
  const standard = schema["~standard"];
  if (standard.jsonSchema === undefined) {
    return { schema: {}, note: `${standard.vendor} gives no Standard JSON Schema for it` };
  }
  const target = "draft-2020-12";
  const marked = (options?: Record<string, unknown>): Record<string, unknown> | undefined =>
    libraryOptions === undefined && side === "input" ? markingChecks(standard.vendor, options) : options;
  try {
    return { schema: standard.jsonSchema[side]({ target, libraryOptions: marked(libraryOptions) }) };
  } catch (error) {
    const note = messageOf(error);
    try {
      const lenient = standard.vendor === "valibot" ? LENIENT_VALIBOT : LENIENT;
      const schema = standard.jsonSchema[side]({ target, libraryOptions: marked(lenient) });
      return { schema: Object.keys(schema).some((name) => name !== "$schema") ? schema : {}, note };
    } catch {
      return { schema: {}, note };
    }
  }
}
