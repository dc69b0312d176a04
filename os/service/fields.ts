/**
 * Schemas for the flat inputs of the OS, which cannot depend on a schema library.
 *
 * @module
 */

import { isObject } from "../../runtime/model/record/record.ts";
import { type StandardSchemaV1, validate } from "../../runtime/model/schema/schema.ts";

/** What one field of an input must be. */
export interface Field {
  /** For errors: `a number from 0 to 1`. */
  readonly expected: string;
  /** Its JSON Schema, for `muon get`, `muon call` and the dashboard. */
  readonly json: Readonly<Record<string, unknown>>;
  /** @default {false} */
  readonly optional?: boolean;
  /** Whether a value is valid. */
  accepts(value: unknown): boolean;
}

/** A text of 1 to 512 characters. */
export const TEXT: Field = {
  expected: "a text of 1 to 512 characters",
  json: { type: "string" },
  accepts: (value) => typeof value === "string" && value !== "" && value.length <= 512,
};

/** Any text, even an empty one. */
export const ANY_TEXT: Field = {
  expected: "a text",
  json: { type: "string" },
  accepts: (value) => typeof value === "string",
};

/** `true` or `false`. */
export const BOOLEAN: Field = {
  expected: "true or false",
  json: { type: "boolean" },
  accepts: (value) => typeof value === "boolean",
};

/** Texts by key, such as metadata. */
export const PAIRS: Field = {
  expected: "an object whose values are texts",
  json: { type: "object", additionalProperties: { type: "string" } },
  accepts: (value) => isObject(value) && Object.values(value).every((each) => typeof each === "string"),
};

/** The id of a trace. */
export const TRACE_ID: Field = {
  expected: "the id of a trace, 32 digits and letters from a to f",
  json: { type: "string" },
  accepts: (value) => typeof value === "string" && /^[\da-f]{32}$/.test(value),
};

/** A finite number in a range, which includes its ends. */
export function numberIn(minimum: number, maximum?: number): Field {
  return {
    expected: `a number from ${minimum}${maximum === undefined ? "" : ` to ${maximum}`}`,
    json: { type: "number", minimum, ...(maximum === undefined ? {} : { maximum }) },
    accepts: (value) =>
      typeof value === "number" && value >= minimum && value <= (maximum ?? Number.MAX_VALUE),
  };
}

/** One of some texts. */
export function oneOf(values: readonly string[]): Field {
  return {
    expected: `one of ${values.join(", ")}`,
    json: { type: "string", enum: values },
    accepts: (value) => values.includes(value as string),
  };
}

/** A text for which a check of the core does not throw. */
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

/** A string that matches a pattern. */
export function matching(form: RegExp, expected: string): Field {
  return {
    expected,
    json: { type: "string" },
    accepts: (value) => typeof value === "string" && form.test(value),
  };
}

/** A string of limited length, without control characters. */
export function textUpTo(length: number): Field {
  return matching(
    new RegExp(`^[^\\p{Cc}\\p{Cs}]{0,${length}}$`, "u"),
    `one line of at most ${length} characters`,
  );
}

/** An integer in a range. */
export function integer(minimum: number, maximum: number = Number.MAX_SAFE_INTEGER): Field {
  return {
    expected: `an integer from ${minimum} to ${maximum}`,
    json: { type: "integer", minimum, maximum },
    accepts: (value) => Number.isInteger(value) && Number(value) >= minimum && Number(value) <= maximum,
  };
}

/** An array of limited length. */
export function listOf(item: Field, maxItems: number): Field {
  return {
    expected: `an array of at most ${maxItems} items, each ${item.expected}`,
    json: { type: "array", items: item.json, maxItems },
    accepts: (value) => Array.isArray(value) && value.length <= maxItems && value.every(item.accepts),
  };
}

/** Any object. */
export const OBJECT: Field = { expected: "an object", json: { type: "object" }, accepts: isObject };

/** A field that may be left out. */
export function optional(field: Field): Field {
  return { ...field, optional: true };
}

/** Returns the schema of an object. It refuses unknown fields: a misspelled filter would otherwise match everything. */
export function fields<T>(all: { readonly [K in keyof T]-?: Field }): StandardSchemaV1<T> {
  const entries = Object.entries<Field>(all);
  const json = () => ({
    type: "object",
    properties: Object.fromEntries(entries.map(([name, field]) => [name, field.json])),
    required: entries.filter(([, field]) => !field.optional).map(([name]) => name),
    additionalProperties: false,
  });
  return {
    "~standard": {
      version: 1,
      vendor: "muon",
      jsonSchema: { input: json, output: json },
      validate(input) {
        const given = input ?? {};
        if (!isObject(given)) return { issues: [{ message: "must be an object" }] };
        // A stranger chooses how many unknown fields there are, and how long their names are.
        const issues = Object.keys(given).filter((name) => !Object.hasOwn(all, name)).slice(0, 5)
          .map((name) => ({
            path: [name.slice(0, 64)],
            message: `is unknown; there is ${Object.keys(all).join(", ")}`,
          }));
        const value: Record<string, unknown> = {};
        for (const [name, field] of entries) {
          if (field.accepts(given[name])) value[name] = given[name];
          else if (!field.optional || (given[name] ?? null) !== null) {
            const missing = given[name] === undefined ? "is missing; it " : "";
            issues.push({ path: [name], message: `${missing}must be ${field.expected}` });
          }
        }
        return issues.length === 0 ? { value: value as T } : { issues };
      },
    },
  };
}

/**
 * Checks a value with a schema of {@link fields}.
 *
 * @param what Name of the value, for the error.
 * @throws {MuonError} `invalid_argument`, if it does not fit.
 */
export function checked<T>(schema: StandardSchemaV1<T>, value: unknown, what: string): T {
  return validate(schema, value, what) as T;
}
