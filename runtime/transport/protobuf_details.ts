/**
 * Converts the details of an error for other libraries' clients of gRPC, gRPC-Web and Connect. They parse a detail as the
 * protobuf message that its type names, so JSON must not stand under such a name.
 * Source: {@link https://github.com/googleapis/googleapis/blob/master/google/rpc/error_details.proto | the standard details}.
 *
 * @module
 */

import { detailType } from "../model/detail_types.ts";
import { type ErrorDetail, MuonError } from "../model/errors.ts";
import { concat, isBytes, utf8 } from "../util/bytes.ts";
import { readJson } from "../util/json.ts";
import { bytesField, varintField } from "../util/protobuf_fields.ts";
import { detailJson } from "./error_fields.ts";

/** Returns a field with a number and a value. Throws if the value does not fit. */
type FieldWriter = (number: number, value: unknown) => Uint8Array;

const STRUCT = "google.protobuf.Struct";

/**
 * Returns a detail as the message that it names. If it names a protobuf type and cannot be written as one, returns a `Struct`.
 * A name that is not known as a protobuf type is the program's own, or muon's: clients read its JSON, so the detail stays.
 */
export function asMessage(detail: ErrorDetail): ErrorDetail {
  const { type, value } = detail;
  if (isBytes(value)) return detail;
  const encode = detailType(detail) ?? standardType(type);
  if (encode === undefined) {
    return String(type).startsWith("google.") || Object(value).$typeName === type ? asStruct(detail) : detail;
  }
  try {
    return { type, value: encode(value) };
  } catch {
    return asStruct(detail);
  }
}

/**
 * Returns a detail that does not fit its message as that message, with only the fields that fit. If none is known to fit, the
 * detail stays as it is: an empty message would pass its default values off as data.
 */
export function asPartialMessage(detail: ErrorDetail): ErrorDetail {
  const { type, value } = detail;
  const encode = detailType(detail) ?? standardType(type);
  if (encode === undefined || !hasFields(value)) return detail;
  // Messages that follow each other are read as one.
  const fitting = concat(
    Object.entries(value).flatMap(([name, inner]) => {
      try {
        return [encode({ [name]: inner })];
      } catch {
        return [];
      }
    }),
  );
  return fitting.length === 0 ? detail : { type, value: fitting };
}

/** Returns an error whose details are converted by {@link asMessage}. */
export function withProtobufDetails(error: MuonError): MuonError {
  const { status, detail, id, code, notProcessed } = error;
  const details = error.details?.map(asMessage);
  return details === undefined ? error : new MuonError(status, detail, { id, code, notProcessed, details });
}

function asStruct({ type, value }: ErrorDetail): ErrorDetail {
  return { type: STRUCT, value: writeStruct({ type, value: readJson(detailJson(value)) }) };
}

function nested(number: number, bytes: Uint8Array): Uint8Array {
  return bytesField(number << 3 | 2, bytes);
}

function writeStruct(fields: object): Uint8Array {
  return map((number, value) => nested(number, writeValue(value)))(1, fields);
}

/** Writes a `google.protobuf.Value`. A double cannot hold every bigint, so that becomes a text. */
function writeValue(value: unknown): Uint8Array {
  if (value === null || value === undefined) return varintField(1 << 3, 0);
  if (typeof value === "boolean") return varintField(4 << 3, Number(value));
  if (Array.isArray(value)) return nested(6, concat(value.map((item) => nested(1, writeValue(item)))));
  if (typeof value === "object") return nested(5, writeStruct(value));
  if (typeof value !== "number") return string(3, String(value));
  const field = new Uint8Array(9).fill(2 << 3 | 1);
  new DataView(field.buffer).setFloat64(1, value, true);
  return field;
}

function string(number: number, value: unknown): Uint8Array {
  if (typeof value !== "string") throw new TypeError("The field must be a string");
  return nested(number, utf8(value));
}

function integer(number: number, value: unknown): Uint8Array {
  return varintField(number << 3, Number(value));
}

/** Takes the JSON form, such as `1.5s`, or a generated message. */
function duration(number: number, value: unknown): Uint8Array {
  const parts = typeof value === "string" ? /^(\d+)(?:\.(\d{1,9}))?s$/.exec(value) : null;
  const { seconds, nanos = 0 } = parts === null
    ? Object(value)
    : { seconds: parts[1], nanos: (parts[2] ?? "").padEnd(9, "0") };
  return nested(number, concat([varintField(1 << 3, Number(seconds)), varintField(2 << 3, Number(nanos))]));
}

function list(write: FieldWriter): FieldWriter {
  return (number, items) => concat((items as unknown[]).map((item) => write(number, item)));
}

function map(write: FieldWriter): FieldWriter {
  return (number, entries) =>
    concat(
      entriesOf(entries).map(([key, value]) => nested(number, concat([string(1, key), write(2, value)]))),
    );
}

function message(fields: Fields): FieldWriter {
  return (number, value) => nested(number, writeMessage(fields, value));
}

/** The fields of a message, in the order of their numbers, which begin at 1. */
type Fields = Readonly<Record<string, FieldWriter>>;

function writeMessage(fields: Fields, value: unknown): Uint8Array {
  const given = entriesOf(value).filter(([key, inner]) => key !== "$typeName" && (inner ?? null) !== null);
  return concat(given.map(([name, inner]) => {
    // The JSON form also allows the name from the .proto file.
    const key = name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
    if (!Object.hasOwn(fields, key)) throw new TypeError(`The message has no field ${key}`);
    return fields[key]!(Object.keys(fields).indexOf(key) + 1, inner);
  }));
}

function entriesOf(value: unknown): [string, unknown][] {
  if (!hasFields(value)) throw new TypeError("The value must be an object");
  return Object.entries(value);
}

function hasFields(value: unknown): value is object {
  return typeof value === "object" && value !== null && !(Symbol.iterator in value);
}

function standardType(type: string): ((value: unknown) => Uint8Array) | undefined {
  const fields = standardFields(type);
  return fields && ((value) => writeMessage(fields, value));
}

function standardFields(type: string): Fields | undefined {
  const description = string;
  switch (type) {
    case "google.rpc.ErrorInfo":
      return { reason: string, domain: string, metadata: map(string) };
    case "google.rpc.RetryInfo":
      return { retryDelay: duration };
    case "google.rpc.DebugInfo":
      return { stackEntries: list(string), detail: string };
    case "google.rpc.QuotaFailure":
      return {
        violations: list(message({
          subject: string,
          description,
          apiService: string,
          quotaMetric: string,
          quotaId: string,
          quotaDimensions: map(string),
          quotaValue: integer,
          futureQuotaValue: integer,
        })),
      };
    case "google.rpc.PreconditionFailure":
      return { violations: list(message({ type: string, subject: string, description })) };
    case "google.rpc.BadRequest": {
      const localizedMessage = message({ locale: string, message: string });
      return {
        fieldViolations: list(message({ field: string, description, reason: string, localizedMessage })),
      };
    }
    case "google.rpc.RequestInfo":
      return { requestId: string, servingData: string };
    case "google.rpc.ResourceInfo":
      return { resourceType: string, resourceName: string, owner: string, description };
    case "google.rpc.Help":
      return { links: list(message({ description, url: string })) };
    case "google.rpc.LocalizedMessage":
      return { locale: string, message: string };
    default:
      return undefined;
  }
}
