/**
 * Creates the errors that a method declares.
 *
 * @module
 */

import { DECLARED, declaredOf, type NativeTypes } from "../model/declared_detail.ts";
import type { DataArgument, ErrorDeclarations } from "../model/declared_errors.ts";
import type { Endpoint } from "../model/endpoint.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import { LIMITS } from "../model/policy.ts";
import { schemaHash } from "../model/schema/description.ts";
import { type AnySchema, jsonSchema, validate } from "../model/schema/schema.ts";
import { isPromise } from "../util/async.ts";
import { isBytes, toBase64 } from "../util/bytes.ts";
import { writeJson } from "../util/json.ts";

/** The `id` of an error of {@link declared}, until a method responds with it. */
export const WITHOUT_METHOD = "muon.declared";

/**
 * Creates a declared error in code that has no context. The method or workflow that the error reaches must declare it,
 * or its caller gets `internal`.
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
    service: WITHOUT_METHOD,
    endpoint: { name: "declared(…)", errors },
  });
}

/**
 * Returns a declared error with its data checked.
 *
 * @param given `transformedBy`: as in the detail of an error that is passed on.
 * @throws {MuonError} `internal`, if the method does not declare it, or the data cannot be sent.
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
  const what = `data of the error ${type} of ${name}`;
  const unsendable = (why: string): MuonError => new MuonError("internal", `The ${what} ${why}`);
  const hasRun = schema !== undefined && transformedBy !== undefined && transformedBy === hashOf(schema);
  const checked = hasRun ? data : schema && validate(schema, data, what, "internal");
  if (isPromise(checked)) {
    checked.then(undefined, () => {});
    throw unsendable("has an asynchronous schema");
  }
  try {
    writeJson(checked, LIMITS.maxDepth);
  } catch (error) {
    throw unsendable(`cannot be sent: ${messageOf(error).replace(", or use CBOR", "")}`);
  }
  const [json, types] = asJson(checked);
  const sent = { type, ...json !== undefined && { data: json }, ...types !== undefined && { types } };
  const transforms = hasRun || schema !== undefined && !keeps(schema, sent);
  if (transforms && !hasRun && transformedBy !== undefined) {
    throw unsendable("would be transformed twice: catch the error, and throw one of ctx.error");
  }
  const value = transforms ? { ...sent, transformedBy: hashOf(schema!) } : sent;
  return new MuonError(status, message, { id: service, details: [{ type: DECLARED, value }] });
}

/** Whether a schema returns the data of a detail as they are, after they have been sent. */
function keeps(schema: AnySchema, value: object): boolean {
  const { data } = declaredOf({ details: [{ type: DECLARED, value }] }) ?? {};
  try {
    const before = JSON.stringify(asJson(data));
    const again = validate(schema, data, "data");
    if (!isPromise(again)) return JSON.stringify(asJson(again)) === before;
    again.then(undefined, () => {});
  } catch {
    // It refuses its own output.
  }
  return false;
}

const HASHES = new WeakMap<AnySchema, string>();

/** Returns a text that is the same for a schema in all processes. It does not cover the schema's functions. */
function hashOf(schema: AnySchema): string {
  if (!HASHES.has(schema)) {
    const [input, output] = [jsonSchema(schema, "input").schema, jsonSchema(schema, "output").schema];
    HASHES.set(
      schema,
      schemaHash({ input: Object.keys(input).length > 0 ? input : fieldsOf(schema), output }),
    );
  }
  return HASHES.get(schema)!;
}

/** Without a JSON Schema, the fields of a schema tell it from others. They may refer to each other. */
function fieldsOf(schema: AnySchema): Record<string, unknown> {
  const seen = new Set<unknown>();
  const fields = JSON.stringify(schema, (_, value) => {
    if (typeof value !== "object") return typeof value === "bigint" ? `${value}` : value;
    return seen.has(value) ? null : (seen.add(value), value);
  });
  return { fields };
}

/** Returns a value as every reader of JSON gets it whole, and how to restore it. */
function asJson(value: unknown): [json: unknown, types?: NativeTypes] {
  if (typeof value === "bigint") {
    return [Number.isSafeInteger(Number(value)) ? Number(value) : String(value), "bigint"];
  }
  if (typeof value !== "object" || value === null) return [value];
  if (isBytes(value)) return [toBase64(value), "bytes"];
  const { toJSON } = value as { readonly toJSON?: () => unknown };
  if (Object.prototype.toString.call(value) === "[object Date]") return [toJSON!.call(value), "Date"];
  if (typeof toJSON === "function") return [asJson(toJSON.call(value))[0]];
  const parts = Object.entries(value).filter(([, item]) => item !== undefined)
    .map(([key, item]) => ({ key, written: asJson(item) }));
  const json = Array.isArray(value)
    ? parts.map(({ written }) => written[0])
    : Object.fromEntries(parts.map(({ key, written }) => [key, written[0]]));
  const native = parts.filter(({ written }) => written[1] !== undefined);
  return native.length === 0
    ? [json]
    : [json, Object.fromEntries(native.map(({ key, written }) => [key, written[1]!]))];
}
