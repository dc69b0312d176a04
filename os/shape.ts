/**
 * Schemas for the inputs of muon's own services, which cannot depend on a schema library.
 *
 * @module
 */

import { type EndpointDefinition, pascalCase } from "../runtime/model/definition.ts";
import type { StandardSchemaV1 } from "../runtime/model/schema.ts";
import { isPlainObject } from "./freeze.ts";

/** A field of an input. */
export interface Field {
  /** What it must be, for errors. */
  readonly expected: string;
  /** Its JSON Schema. */
  readonly json: Readonly<Record<string, unknown>>;
  /** Whether a value is valid. */
  fits(value: unknown): boolean;
}

/** A string that matches a pattern. */
export function matching(form: RegExp, expected: string): Field {
  return {
    expected,
    json: { type: "string" },
    fits: (value) => typeof value === "string" && form.test(value),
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
    fits: (value) => Number.isInteger(value) && Number(value) >= minimum && Number(value) <= maximum,
  };
}

/** An array of limited length. */
export function listOf(item: Field, maxItems: number): Field {
  return {
    expected: `an array of at most ${maxItems} items, each ${item.expected}`,
    json: { type: "array", items: item.json, maxItems },
    fits: (value) => Array.isArray(value) && value.length <= maxItems && value.every(item.fits),
  };
}

/** `true` or `false`. */
export const BOOLEAN: Field = {
  expected: "true or false",
  json: { type: "boolean" },
  fits: (value) => typeof value === "boolean",
};

/** Any object. */
export const OBJECT: Field = { expected: "an object", json: { type: "object" }, fits: isPlainObject };

type Fields = Readonly<Record<string, Field>>;

/** Returns the schema of an object with these fields and no others. A field that is `null` counts as missing. */
export function shape<T>(required: Fields, optional: Fields = {}): StandardSchemaV1<T> {
  const fields = new Map(Object.entries({ ...required, ...optional }));
  const json = () => ({
    type: "object",
    properties: Object.fromEntries([...fields].map(([name, field]) => [name, field.json])),
    required: Object.keys(required),
    additionalProperties: false,
  });
  return {
    "~standard": {
      version: 1,
      vendor: "muon",
      jsonSchema: { input: json, output: json },
      validate(input) {
        const given = input ?? {};
        if (!isPlainObject(given)) return { issues: [{ message: "must be an object" }] };
        const unknown = Object.keys(given).find((name) => !fields.has(name));
        if (unknown !== undefined) {
          return {
            issues: [{
              path: [unknown.slice(0, 64)],
              message: `is unknown; there is ${[...fields.keys()].join(", ")}`,
            }],
          };
        }
        const value = Object.fromEntries(
          Object.entries(given).filter(([, one]) => one !== undefined && one !== null),
        );
        const issues = [...fields]
          .filter(([name, field]) => (name in value || name in required) && !field.fits(value[name]))
          .map(([name, { expected }]) => ({ path: [name], message: `must be ${expected}` }));
        return issues.length === 0 ? { value: value as T } : { issues };
      },
    },
  };
}

/** Options of an endpoint that changes nothing. */
export const READS = { idempotent: true, readOnly: true } as const;

/** Returns the unary endpoint `Handler.Member`, with further options. */
export function endpoint(
  handler: string,
  member: string,
  options: Partial<EndpointDefinition>,
): EndpointDefinition {
  return { name: `${handler}.${pascalCase(member)}`, member, kind: "unary", idempotent: false, ...options };
}
