/**
 * The responses of an OpenAPI operation for its refusals, and for the errors that its method declares.
 *
 * @module
 */

import { MuonError, type Status, valueText } from "../../runtime/base/model/errors.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";
import { httpStatusOf as httpStatus } from "../../runtime/transport/http_calls.ts";
import { DECLARED_ERROR_DETAIL } from "../../runtime/base/model/declared_detail.ts";
import { DECLARABLE_STATUSES } from "../../runtime/base/model/declared_errors.ts";
import type { EndpointDescription } from "../../plugin.ts";
import { mapSchema, type Schema } from "./json_schema.ts";

/** What the document says about the errors of a site. */
export interface OpenApiErrors {
  /**
   * The schema of the error bodies that the site's `errors` hook returns.
   * @default {any value if the site has that hook, else muon's format}
   */
  readonly schema?: AnySchema | undefined;
  /**
   * The HTTP statuses that the `errors` hook chooses, by an error's status or its declared name: `{ invalid_argument:
   * 422 }`.
   *
   * @default {muon's statuses}
   */
  readonly statuses?: Readonly<Record<string, number>> | undefined;
}

/** Options of {@link errorResponses}. */
export interface ErrorResponsesOptions extends Pick<OpenApiErrors, "statuses"> {
  /** The statuses with which a call may be refused before its handler runs. */
  readonly refusals: readonly Status[];
  /** The schema of all error bodies, if the site does not use muon's format. */
  readonly customErrorSchema: Schema | undefined;
  /** Adds the schema of an error's data to the document, and returns the schema that refers to it. */
  readonly add: (data: Schema, type: string) => Schema;
}

/** The schema of an error in muon's format. */
export const ERROR_BODY: Schema = { $ref: "#/components/schemas/Error" };

const REFUSAL_DESCRIPTIONS: Partial<Record<Status, string>> = {
  invalid_argument: "The input is not valid",
  unauthenticated: "The credentials are missing or not valid",
  permission_denied: "The caller may not do this",
};

/** One error that can cause a response with a given HTTP status. */
interface ErrorCause {
  readonly code: number;
  readonly text: string;
  /** The schema of the error's entry in `details`. */
  readonly detail?: Schema | undefined;
}

/**
 * Returns the error responses of an operation, by HTTP status. `details` allows further entries, because other errors
 * can have the same status.
 */
export function errorResponses(
  errors: EndpointDescription["errors"],
  { refusals, statuses = {}, customErrorSchema: customErrorBody, add }: ErrorResponsesOptions,
): Schema {
  const customCodes = new Map(Object.entries(statuses));
  const codeOf = (status: Status): number => customCodes.get(status) ?? httpStatus(new MuonError(status, ""));
  const declaredCauses = Object.entries(errors ?? {}).flatMap(
    ([type, { status, message, data }]): ErrorCause | [] => {
      const declarableStatus = DECLARABLE_STATUSES.find((candidate) => candidate === status);
      if (declarableStatus === undefined) return [];
      const cause = {
        code: customCodes.get(type) ?? codeOf(declarableStatus),
        text: message === undefined ? type : `${type}: ${message}`,
      };
      if (customErrorBody !== undefined) return cause;
      const value = objectSchema({
        type: { const: type },
        ...data && { data: add(withLargeBigintsAsStrings(data), type) },
      });
      return {
        ...cause,
        detail: { title: type, ...objectSchema({ type: { const: DECLARED_ERROR_DETAIL }, value }) },
      };
    },
  );
  const causes = [
    ...refusals.map((status): ErrorCause => ({ code: codeOf(status), text: REFUSAL_DESCRIPTIONS[status]! })),
    ...declaredCauses,
  ];
  return Object.fromEntries(
    Array.from(Map.groupBy(causes, ({ code }) => code), ([code, causesOfCode]) => [code, {
      description: causesOfCode.map(({ text }) => text).join("; "),
      content: {
        "application/json": {
          schema: customErrorBody ?? bodyWith(causesOfCode.flatMap(({ detail }) => detail ? [detail] : [])),
        },
      },
    }]),
  );
}

/** @throws {TypeError} If an HTTP status is not between 400 and 599. */
export function checkErrorStatuses({ statuses = {} }: OpenApiErrors): void {
  for (const [name, code] of Object.entries(statuses)) {
    if (Number.isInteger(code) && code >= 400 && code <= 599) continue;
    throw new TypeError(
      `errors.statuses.${name} must be from 400 to 599: current value is ${valueText(code)}`,
    );
  }
}

function bodyWith(details: readonly Schema[]): Schema {
  if (details.length === 0) return ERROR_BODY;
  const itemsSchema = { anyOf: [...details, { type: "object" }] };
  return {
    allOf: [ERROR_BODY, { type: "object", properties: { details: { type: "array", items: itemsSchema } } }],
  };
}

/** Adapts the schema of an error's data to how it is sent. Unlike in an output, a large `bigint` is sent as a string. */
function withLargeBigintsAsStrings(data: Schema): Schema {
  return mapSchema(data, (part) => {
    const { "x-type": type, ...rest } = part;
    if (type !== "bigint") return part;
    const largeIntegerSchema = {
      type: "string",
      pattern: "^-?[0-9]+$",
      description: "An integer beyond 2^53",
    };
    return { ...rest, anyOf: [{ type: "integer" }, largeIntegerSchema] };
  });
}

function objectSchema(properties: Schema): Schema {
  return { type: "object", required: Object.keys(properties), properties };
}
