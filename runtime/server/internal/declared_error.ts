/**
 * Creates the errors that a method declares.
 *
 * @module
 */

import { DECLARED_ERROR_DETAIL, declaredOf, type NativeTypes } from "../../base/model/declared_detail.ts";
import type { DataArgument, ErrorDeclarations } from "../../base/model/declared_errors.ts";
import type { Endpoint } from "../../base/model/endpoint.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { schemaHash } from "../../base/schema/description.ts";
import { validateOutput } from "../../base/schema/declared_part.ts";
import { type AnySchema, jsonSchema, validate } from "../../base/schema/schema.ts";
import { isPromise } from "../../base/util/async.ts";
import { isBytes, toBase64 } from "../../base/util/bytes.ts";
import { writeJson } from "../../base/util/json.ts";

/**
 * The `id` of an error that {@link declared} has created. It is replaced with the service's name when a method responds
 * with the error.
 */
export const UNBOUND_DECLARED_ERROR_ID = "muon.declared";

/**
 * Creates a declared error in code that has no context. The method or workflow that the error reaches must declare the
 * error too. Otherwise its caller gets `internal`.
 *
 * @throws {MuonError} `internal`, if the name is not in `errors`, or the data does not fit its schema.
 *
 * @example
 * ```ts
 * throw declared(errors, "NotFound", { field: "article" });
 * ```
 */
export function declared<E extends ErrorDeclarations, K extends keyof E & string>(
  errors: E,
  type: K,
  ...[data]: DataArgument<E[K]>
): MuonError {
  return declaredError({ type, data }, {
    service: UNBOUND_DECLARED_ERROR_ID,
    endpoint: { name: "declared(…)", errors },
  });
}

/**
 * Creates a declared error, and validates its data against the declared schema.
 *
 * @param given `transformedBy` is set for an error that is passed on: the hash of the schema that has already
 *   transformed `data`.
 * @throws {MuonError} `internal`, if the method does not declare the error, or the data cannot be sent.
 */
export function declaredError(
  { type, data, transformedBy }: {
    readonly type: string;
    readonly data: unknown;
    readonly transformedBy?: unknown;
  },
  { service, endpoint }: {
    readonly service: string;
    readonly endpoint: Pick<Endpoint, "name" | "errors"> | undefined;
  },
): MuonError {
  const { errors = {}, name = "this handler" } = endpoint ?? {};
  if (!Object.hasOwn(errors, type)) {
    throw new MuonError("internal", `The errors of ${name} do not include "${type}"`);
  }
  const { status, data: schema, message = type } = errors[type]!;
  const dataLabel = `data of the error ${type} of ${name}`;
  const unsendableError = (reason: string): MuonError =>
    new MuonError("internal", `The ${dataLabel} ${reason}`);
  const isAlreadyTransformed = schema !== undefined && transformedBy !== undefined &&
    transformedBy === hashOf(schema);
  const validatedData = isAlreadyTransformed ? data : schema && validateOutput(schema, data, dataLabel);
  if (isPromise(validatedData)) {
    validatedData.then(undefined, () => {});
    throw unsendableError("has an asynchronous schema");
  }
  try {
    writeJson(validatedData, LIMITS.maxDepth);
  } catch (error) {
    throw unsendableError(`cannot be sent: ${messageOf(error).replace(", or use CBOR", "")}`);
  }
  const [json, types] = asJson(validatedData);
  const detailValue = { type, ...json !== undefined && { data: json }, ...types !== undefined && { types } };
  const isTransformed = isAlreadyTransformed ||
    schema !== undefined && !leavesDataUnchanged(schema, detailValue);
  if (isTransformed && !isAlreadyTransformed && transformedBy !== undefined) {
    throw unsendableError("would be transformed twice: catch the error, and throw one of ctx.error");
  }
  const value = isTransformed ? { ...detailValue, transformedBy: hashOf(schema!) } : detailValue;
  return new MuonError(status, message, { id: service, details: [{ type: DECLARED_ERROR_DETAIL, value }] });
}

/** Whether validating the data of an error detail again, as a receiver would read them, leaves them unchanged. */
function leavesDataUnchanged(schema: AnySchema, value: object): boolean {
  const { data } = declaredOf({ details: [{ type: DECLARED_ERROR_DETAIL, value }] }) ?? {};
  try {
    const originalJson = JSON.stringify(asJson(data));
    const revalidationResult = validate(schema, data, "data");
    if (!isPromise(revalidationResult)) return JSON.stringify(asJson(revalidationResult)) === originalJson;
    revalidationResult.then(undefined, () => {});
  } catch {
    // The schema rejects its own output, so it counts as changing the data.
  }
  return false;
}

const SCHEMA_HASH_CACHE = new WeakMap<AnySchema, string>();

/** Returns a hash of a schema that is the same in all processes. The hash does not cover the schema's functions. */
function hashOf(schema: AnySchema): string {
  if (!SCHEMA_HASH_CACHE.has(schema)) {
    const [input, output] = [jsonSchema(schema, "input").schema, jsonSchema(schema, "output").schema];
    SCHEMA_HASH_CACHE.set(
      schema,
      schemaHash({ input: Object.keys(input).length > 0 ? input : fieldsOf(schema), output }),
    );
  }
  return SCHEMA_HASH_CACHE.get(schema)!;
}

/**
 * Serializes the fields of a schema object, to distinguish schemas that have no JSON Schema. The fields may contain
 * cycles.
 */
function fieldsOf(schema: AnySchema): Record<string, unknown> {
  const seen = new Set<unknown>();
  const fields = JSON.stringify(schema, (_, value) => {
    if (typeof value !== "object") return typeof value === "bigint" ? `${value}` : value;
    return seen.has(value) ? null : (seen.add(value), value);
  });
  return { fields };
}

/**
 * Converts a value to plain JSON that every JSON parser reads without loss. Also returns the types that are needed to
 * restore its bigints, bytes and dates.
 */
function asJson(value: unknown): [json: unknown, types?: NativeTypes] {
  if (typeof value === "bigint") {
    return [Number.isSafeInteger(Number(value)) ? Number(value) : String(value), "bigint"];
  }
  if (typeof value !== "object" || value === null) return [value];
  if (isBytes(value)) return [toBase64(value), "bytes"];
  const { toJSON } = value as { readonly toJSON?: () => unknown };
  if (Object.prototype.toString.call(value) === "[object Date]") return [toJSON!.call(value), "Date"];
  if (typeof toJSON === "function") return [asJson(toJSON.call(value))[0]];
  const entries = Object.entries(value).filter(([, item]) => item !== undefined)
    .map(([key, item]) => ({ key, written: asJson(item) }));
  const json = Array.isArray(value)
    ? entries.map(({ written }) => written[0])
    : Object.fromEntries(entries.map(({ key, written }) => [key, written[0]]));
  const nonJsonEntries = entries.filter(({ written }) => written[1] !== undefined);
  return nonJsonEntries.length === 0
    ? [json]
    : [json, Object.fromEntries(nonJsonEntries.map(({ key, written }) => [key, written[1]!]))];
}
