/**
 * Small schemas for the flat inputs of the OS's services, which cannot depend on a schema library.
 *
 * @module
 */

import { isObject } from "../../runtime/base/model/record/record.ts";
import { type StandardSchemaV1, validate } from "../../runtime/base/schema/schema.ts";

/** The validator of one field of an input. */
export interface Field {
  /** Describes a valid value, for error messages: `a number from 0 to 1`. */
  readonly expected: string;
  /** The field's JSON Schema, for `muon get`, `muon call` and the dashboard. */
  readonly json: Readonly<Record<string, unknown>>;
  /** Whether the field may be left out. @default {false} */
  readonly optional?: boolean;
  /** Whether a value is valid. */
  accepts(value: unknown): boolean;
}

/** A field that holds a string of 1 to 512 characters. */
export const TEXT: Field = {
  expected: "a text of 1 to 512 characters",
  json: { type: "string" },
  accepts: (value) => typeof value === "string" && value !== "" && value.length <= 512,
};

/** A field that holds any string, even an empty one. */
export const ANY_TEXT: Field = {
  expected: "a text",
  json: { type: "string" },
  accepts: (value) => typeof value === "string",
};

/** A field that holds `true` or `false`. */
export const BOOLEAN: Field = {
  expected: "true or false",
  json: { type: "boolean" },
  accepts: (value) => typeof value === "boolean",
};

/** A field that holds an object whose values are strings, such as metadata. */
export const STRING_MAP: Field = {
  expected: "an object whose values are texts",
  json: { type: "object", additionalProperties: { type: "string" } },
  accepts: (value) => isObject(value) && Object.values(value).every((item) => typeof item === "string"),
};

/** A field that holds the id of a trace. */
export const TRACE_ID: Field = {
  expected: "the id of a trace, 32 digits and letters from a to f",
  json: { type: "string" },
  accepts: (value) => typeof value === "string" && /^[\da-f]{32}$/.test(value),
};

/** Returns a field that holds a finite number in an inclusive range. */
export function numberIn(minimum: number, maximum?: number): Field {
  return {
    expected: `a number from ${minimum}${maximum === undefined ? "" : ` to ${maximum}`}`,
    json: { type: "number", minimum, ...(maximum === undefined ? {} : { maximum }) },
    accepts: (value) =>
      typeof value === "number" && value >= minimum && value <= (maximum ?? Number.MAX_VALUE),
  };
}

/** Returns a field that holds one of the given strings. */
export function oneOf(values: readonly string[]): Field {
  return {
    expected: `one of ${values.join(", ")}`,
    json: { type: "string", enum: values },
    accepts: (value) => values.includes(value as string),
  };
}

/** Returns a field that holds a string for which `check` does not throw. */
export function textFor(check: (text: string) => unknown, expected: string): Field {
  const accepts = (value: unknown) => {
    try {
      return TEXT.accepts(value) && (check(value as string), true);
    } catch {
      return false;
    }
  };
  return { ...TEXT, expected, accepts };
}

/** Returns a field that holds a string that matches a pattern. */
export function matching(pattern: RegExp, expected: string): Field {
  return {
    expected,
    json: { type: "string" },
    accepts: (value) => typeof value === "string" && pattern.test(value),
  };
}

/** Returns a field that holds a string of limited length, without control characters. */
export function textUpTo(length: number): Field {
  return matching(
    new RegExp(`^[^\\p{Cc}\\p{Cs}]{0,${length}}$`, "u"),
    `one line of at most ${length} characters`,
  );
}

/** Returns a field that holds an integer in a range. */
export function integer(minimum: number, maximum: number = Number.MAX_SAFE_INTEGER): Field {
  return {
    expected: `an integer from ${minimum} to ${maximum}`,
    json: { type: "integer", minimum, maximum },
    accepts: (value) => Number.isInteger(value) && Number(value) >= minimum && Number(value) <= maximum,
  };
}

/** Returns a field that holds an array of limited length. */
export function listOf(item: Field, maxItems: number): Field {
  return {
    expected: `an array of at most ${maxItems} items, each ${item.expected}`,
    json: { type: "array", items: item.json, maxItems },
    accepts: (value) => Array.isArray(value) && value.length <= maxItems && value.every(item.accepts),
  };
}

/** A field that holds any object. */
export const OBJECT: Field = { expected: "an object", json: { type: "object" }, accepts: isObject };

/** Returns a copy of a field that may be left out. */
export function optional(field: Field): Field {
  return { ...field, optional: true };
}

/**
 * Returns the schema of an object with the given fields. The schema refuses unknown fields, because a misspelled filter
 * would otherwise match everything.
 */
export function fields<T>(fieldsByName: { readonly [K in keyof T]-?: Field }): StandardSchemaV1<T> {
  const entries = Object.entries<Field>(fieldsByName);
  const toJsonSchema = () => ({
    type: "object",
    properties: Object.fromEntries(entries.map(([name, field]) => [name, field.json])),
    required: entries.filter(([, field]) => !field.optional).map(([name]) => name),
    additionalProperties: false,
  });
  return {
    "~standard": {
      version: 1,
      vendor: "muon",
      jsonSchema: { input: toJsonSchema, output: toJsonSchema },
      validate(input) {
        const object = input ?? {};
        if (!isObject(object)) return { issues: [{ message: "must be an object" }] };
        // Report only a few unknown fields, and shorten their names, because an untrusted caller chooses their number
        // and length.
        const issues = Object.keys(object).filter((name) => !Object.hasOwn(fieldsByName, name)).slice(0, 5)
          .map((name) => ({
            path: [name.slice(0, 64)],
            message: `is unknown; there is ${Object.keys(fieldsByName).join(", ")}`,
          }));
        const value: Record<string, unknown> = {};
        for (const [name, field] of entries) {
          if (field.accepts(object[name])) value[name] = object[name];
          else if (!field.optional || (object[name] ?? null) !== null) {
            const missingText = object[name] === undefined ? "is missing; it " : "";
            issues.push({ path: [name], message: `${missingText}must be ${field.expected}` });
          }
        }
        return issues.length === 0 ? { value: value as T } : { issues };
      },
    },
  };
}

/**
 * Validates a value against a schema from {@link fields}, and returns the valid value.
 *
 * @param valueName Name of the value, for the error.
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema.
 */
export function checked<T>(schema: StandardSchemaV1<T>, value: unknown, valueName: string): T {
  return validate(schema, value, valueName) as T;
}
