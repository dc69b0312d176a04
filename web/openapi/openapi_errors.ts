/**
 * The responses of an OpenAPI operation for its refusals, and for the errors that its method declares.
 *
 * @module
 */

import { MuonError, type Status, valueText } from "../../runtime/model/errors.ts";
import type { AnySchema } from "../../runtime/model/schema/schema.ts";
import { httpStatusOf as httpStatus } from "../../runtime/transport/http/errors.ts";
import { DECLARED } from "../../runtime/model/declared_detail.ts";
import { DECLARABLE } from "../../runtime/model/declared_errors.ts";
import type { EndpointDescription } from "../../plugin.ts";
import { mapSchema, type Schema } from "./json_schema.ts";

/** What the document says about the errors of a site. */
export interface OpenApiErrors {
  /** The schema of the bodies that the site's `errors` returns. @default {any value with that hook, else muon's form} */
  readonly schema?: AnySchema | undefined;
  /**
   * The HTTP statuses that this hook chooses, by an error's status or its declared name: `{ invalid_argument: 422 }`.
   *
   * @default {muon's statuses}
   */
  readonly statuses?: Readonly<Record<string, number>> | undefined;
}

/** Options of {@link errorResponses}. */
export interface ErrorResponsesOptions extends Pick<OpenApiErrors, "statuses"> {
  /** The statuses with which a call may be refused before its handler runs. */
  readonly refusals: readonly Status[];
  /** The schema of each error's body, if that is not muon's. */
  readonly ownBody: Schema | undefined;
  /** Returns the schema of an error's data as a part of the document. */
  readonly add: (data: Schema, type: string) => Schema;
}

/** The schema of an error in muon's form. */
export const ERROR_BODY: Schema = { $ref: "#/components/schemas/Error" };

const REFUSALS: Partial<Record<Status, string>> = {
  invalid_argument: "The input is not valid",
  unauthenticated: "The credentials are missing or not valid",
  permission_denied: "The caller may not do this",
};

/** One reason for a response. */
interface Cause {
  readonly code: number;
  readonly text: string;
  /** The schema of its entry in `details`. */
  readonly detail?: Schema | undefined;
}

/** Returns the responses by HTTP status. Other errors can have the same status, so `details` stays open. */
export function errorResponses(
  errors: EndpointDescription["errors"],
  { refusals, statuses = {}, ownBody, add }: ErrorResponsesOptions,
): Schema {
  const chosen = new Map(Object.entries(statuses));
  const codeOf = (status: Status): number => chosen.get(status) ?? httpStatus(new MuonError(status, ""));
  const declared = Object.entries(errors ?? {}).flatMap(([type, { status, message, data }]): Cause | [] => {
    const known = DECLARABLE.find((one) => one === status);
    if (known === undefined) return [];
    const cause = {
      code: chosen.get(type) ?? codeOf(known),
      text: message === undefined ? type : `${type}: ${message}`,
    };
    if (ownBody !== undefined) return cause;
    const value = object({ type: { const: type }, ...data && { data: add(asSent(data), type) } });
    return { ...cause, detail: { title: type, ...object({ type: { const: DECLARED }, value }) } };
  });
  const causes = [
    ...refusals.map((status): Cause => ({ code: codeOf(status), text: REFUSALS[status]! })),
    ...declared,
  ];
  return Object.fromEntries(Array.from(Map.groupBy(causes, ({ code }) => code), ([code, all]) => [code, {
    description: all.map(({ text }) => text).join("; "),
    content: {
      "application/json": {
        schema: ownBody ?? bodyWith(all.flatMap(({ detail }) => detail ? [detail] : [])),
      },
    },
  }]));
}

/** @throws {TypeError} If a status is none of an error. */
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
  const items = { anyOf: [...details, { type: "object" }] };
  return { allOf: [ERROR_BODY, { type: "object", properties: { details: { type: "array", items } } }] };
}

/** Unlike an output, the data has a large `bigint` as a string. */
function asSent(data: Schema): Schema {
  return mapSchema(data, (part) => {
    const { "x-type": type, ...rest } = part;
    if (type !== "bigint") return part;
    const large = { type: "string", pattern: "^-?[0-9]+$", description: "An integer beyond 2^53" };
    return { ...rest, anyOf: [{ type: "integer" }, large] };
  });
}

function object(properties: Schema): Schema {
  return { type: "object", required: Object.keys(properties), properties };
}
