/**
 * Validates the option `errors` of a method, and the option `passOn` of a service.
 *
 * @module
 */

import { DECLARABLE_STATUSES } from "./declared_errors.ts";
import { STATUSES, valueText } from "./errors.ts";
import { schemaProblem } from "../schema/schema.ts";

/** Returns what is wrong with `errors`, or `undefined` if it is valid or missing. */
export function errorsProblem(options: { readonly errors?: unknown }): string | undefined {
  if (!("errors" in options)) return undefined;
  const { errors } = options;
  if (typeof errors !== "object" || errors === null || Array.isArray(errors)) {
    return `errors must be { Name: { status, data } }: current value is ${valueText(errors)}`;
  }
  for (const [name, declaration] of Object.entries(errors)) {
    const { status, message = "", data: _, ...unknownFields } = Object(declaration);
    const problem = !/^[A-Za-z][\w.]{0,127}$/.test(name)
      ? `the name must be a letter, then at most 127 letters, digits, "_" or "."`
      : !DECLARABLE_STATUSES.includes(status)
      ? `status must be one of ${DECLARABLE_STATUSES.join(", ")}: current value is ${valueText(status)}`
      : typeof message !== "string" || message.length > 200
      ? "message must be a text of at most 200 characters"
      : Object.keys(unknownFields).length > 0
      ? `there is no "${Object.keys(unknownFields)[0]}", but status, data and message`
      : schemaProblem(declaration, "data");
    if (problem !== undefined) return `error "${name}": ${problem}`;
  }
  return undefined;
}

/** Returns what is wrong with `passOn`, or `undefined` if it is valid or missing. */
export function passOnProblem({ passOn = [] }: { readonly passOn?: unknown }): string | undefined {
  const invalidStatuses = Array.isArray(passOn)
    ? passOn.filter((status) => !STATUSES.includes(status))
    : [passOn];
  return invalidStatuses.length === 0
    ? undefined
    : `passOn must be a list of statuses, such as ["not_found"]: it has ${valueText(invalidStatuses[0])}`;
}
