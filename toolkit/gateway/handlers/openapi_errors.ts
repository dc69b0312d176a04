/**
 * The responses of an OpenAPI operation for the errors that its method declares.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { httpStatusOf as httpStatus } from "../../../runtime/transport/http/errors.ts";
import { DECLARED } from "../../../runtime/model/declared_detail.ts";
import { DECLARABLE } from "../../../runtime/model/declared_errors.ts";
import type { EndpointDescription } from "../../../plugin.ts";
import { mapSchema, type Schema } from "../../inspect/json_schema.ts";

/**
 * Returns the responses by HTTP status. Other errors can have the same status, so `details` stays open.
 *
 * @param add Returns the schema of an error's data as a part of the document.
 */
export function errorResponses(
  errors: EndpointDescription["errors"],
  add: (data: Schema, type: string) => Schema,
): Schema {
  const declared = Object.entries(errors ?? {}).flatMap(([type, { status, message, data }]) => {
    const known = DECLARABLE.find((one) => one === status);
    if (known === undefined) return [];
    const value = object({ type: { const: type }, ...data && { data: add(asSent(data), type) } });
    return {
      code: httpStatus(new MuonError(known, "")),
      text: message === undefined ? type : `${type}: ${message}`,
      detail: { title: type, ...object({ type: { const: DECLARED }, value }) },
    };
  });
  return Object.fromEntries(Array.from(Map.groupBy(declared, ({ code }) => code), ([code, all]) => {
    const items = { anyOf: [...all.map(({ detail }) => detail), { type: "object" }] };
    const own = { type: "object", properties: { details: { type: "array", items } } };
    return [code, {
      description: all.map(({ text }) => text).join("; "),
      content: { "application/json": { schema: { allOf: [{ $ref: "#/components/schemas/Error" }, own] } } },
    }];
  }));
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
