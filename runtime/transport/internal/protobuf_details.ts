/**
 * Converts the details of an error for the gRPC, gRPC-Web and Connect clients of other libraries. Those clients parse a
 * detail as the protobuf message that its type names, so a detail with such a type must not contain JSON. Source:
 * {@link https://github.com/googleapis/googleapis/blob/master/google/rpc/error_details.proto | the standard details}.
 *
 * @module
 */

import { detailEncoderOf } from "../../base/model/detail_types.ts";
import { type ErrorDetail, MuonError } from "../../base/model/errors.ts";
import { concat, isBytes, utf8 } from "../../base/util/bytes.ts";
import { readJson } from "../../base/util/json.ts";
import { bytesField, varintField } from "../../base/util/protobuf_fields.ts";
import { detailJson } from "./error_fields.ts";

/** Encodes a value as the protobuf field with the given number. Throws if the value does not fit the field's type. */
type FieldWriter = (number: number, value: unknown) => Uint8Array;

const STRUCT_TYPE = "google.protobuf.Struct";

/**
 * Encodes a detail as the protobuf message that its type names. If the detail names a protobuf type but cannot be
 * encoded as that type, returns it as a `Struct`. A detail whose type is not a known protobuf type is returned
 * unchanged: it is the program's own or muon's, and clients read its JSON.
 */
export function asMessage(detail: ErrorDetail): ErrorDetail {
  const { type, value } = detail;
  if (isBytes(value)) return detail;
  const encode = detailEncoderOf(detail) ?? standardEncoder(type);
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
 * Encodes a detail that does not fully fit its protobuf message, with only the fields that fit. If no field is known to
 * fit, the detail is returned unchanged, because the default values of an empty message would look like real data.
 */
export function asPartialMessage(detail: ErrorDetail): ErrorDetail {
  const { type, value } = detail;
  const encode = detailEncoderOf(detail) ?? standardEncoder(type);
  if (encode === undefined || !hasFields(value)) return detail;
  // Encode each field separately and concatenate the results, because protobuf reads concatenated messages as one
  // message.
  const encodedFields = concat(
    Object.entries(value).flatMap(([name, fieldValue]) => {
      try {
        return [encode({ [name]: fieldValue })];
      } catch {
        return [];
      }
    }),
  );
  return encodedFields.length === 0 ? detail : { type, value: encodedFields };
}

/** Returns an error whose details are converted by {@link asMessage}. */
export function withProtobufDetails(error: MuonError): MuonError {
  const { status, detail, id, code, notProcessed } = error;
  const details = error.details?.map(asMessage);
  return details === undefined ? error : new MuonError(status, detail, { id, code, notProcessed, details });
}

function asStruct({ type, value }: ErrorDetail): ErrorDetail {
  return { type: STRUCT_TYPE, value: writeStruct({ type, value: readJson(detailJson(value)) }) };
}

function lengthDelimitedField(number: number, bytes: Uint8Array): Uint8Array {
  return bytesField(number << 3 | 2, bytes);
}

function writeStruct(fields: object): Uint8Array {
  return mapField((number, value) => lengthDelimitedField(number, writeValue(value)))(1, fields);
}

/** Writes a `google.protobuf.Value`. A bigint is written as a string, because a double cannot hold every bigint. */
function writeValue(value: unknown): Uint8Array {
  if (value === null || value === undefined) return varintField(1 << 3, 0);
  if (typeof value === "boolean") return varintField(4 << 3, Number(value));
  if (Array.isArray(value)) {
    return lengthDelimitedField(
      6,
      concat(value.map((item) => lengthDelimitedField(1, writeValue(item)))),
    );
  }
  if (typeof value === "object") return lengthDelimitedField(5, writeStruct(value));
  if (typeof value !== "number") return stringField(3, String(value));
  const field = new Uint8Array(9).fill(2 << 3 | 1);
  new DataView(field.buffer).setFloat64(1, value, true);
  return field;
}

function stringField(number: number, value: unknown): Uint8Array {
  if (typeof value !== "string") throw new TypeError("The field must be a string");
  return lengthDelimitedField(number, utf8(value));
}

function integerField(number: number, value: unknown): Uint8Array {
  return varintField(number << 3, Number(value));
}

/**
 * Writes a `google.protobuf.Duration` field. The value may be in the JSON format, such as `1.5s`, or a generated
 * message.
 */
function durationField(number: number, value: unknown): Uint8Array {
  const match = typeof value === "string" ? /^(\d+)(?:\.(\d{1,9}))?s$/.exec(value) : null;
  const { seconds, nanos = 0 } = match === null
    ? Object(value)
    : { seconds: match[1], nanos: (match[2] ?? "").padEnd(9, "0") };
  return lengthDelimitedField(
    number,
    concat([varintField(1 << 3, Number(seconds)), varintField(2 << 3, Number(nanos))]),
  );
}

function repeatedField(write: FieldWriter): FieldWriter {
  return (number, items) => concat((items as unknown[]).map((item) => write(number, item)));
}

function mapField(write: FieldWriter): FieldWriter {
  return (number, entries) =>
    concat(
      entriesOf(entries).map(([key, value]) =>
        lengthDelimitedField(number, concat([stringField(1, key), write(2, value)]))
      ),
    );
}

function messageField(fields: MessageFields): FieldWriter {
  return (number, value) => lengthDelimitedField(number, writeMessage(fields, value));
}

/** The fields of a message, in the order of their numbers, which begin at 1. */
type MessageFields = Readonly<Record<string, FieldWriter>>;

function writeMessage(fields: MessageFields, value: unknown): Uint8Array {
  const presentFields = entriesOf(value).filter(([key, fieldValue]) =>
    key !== "$typeName" && (fieldValue ?? null) !== null
  );
  return concat(presentFields.map(([name, fieldValue]) => {
    // Convert the name to camel case, because protobuf's JSON format also allows the field's name from the .proto file.
    const key = name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
    if (!Object.hasOwn(fields, key)) throw new TypeError(`The message has no field ${key}`);
    return fields[key]!(Object.keys(fields).indexOf(key) + 1, fieldValue);
  }));
}

function entriesOf(value: unknown): [string, unknown][] {
  if (!hasFields(value)) throw new TypeError("The value must be an object");
  return Object.entries(value);
}

function hasFields(value: unknown): value is object {
  return typeof value === "object" && value !== null && !(Symbol.iterator in value);
}

function standardEncoder(type: string): ((value: unknown) => Uint8Array) | undefined {
  const fields = standardFields(type);
  return fields && ((value) => writeMessage(fields, value));
}

function standardFields(type: string): MessageFields | undefined {
  const description = stringField;
  switch (type) {
    case "google.rpc.ErrorInfo":
      return { reason: stringField, domain: stringField, metadata: mapField(stringField) };
    case "google.rpc.RetryInfo":
      return { retryDelay: durationField };
    case "google.rpc.DebugInfo":
      return { stackEntries: repeatedField(stringField), detail: stringField };
    case "google.rpc.QuotaFailure":
      return {
        violations: repeatedField(messageField({
          subject: stringField,
          description,
          apiService: stringField,
          quotaMetric: stringField,
          quotaId: stringField,
          quotaDimensions: mapField(stringField),
          quotaValue: integerField,
          futureQuotaValue: integerField,
        })),
      };
    case "google.rpc.PreconditionFailure":
      return {
        violations: repeatedField(messageField({ type: stringField, subject: stringField, description })),
      };
    case "google.rpc.BadRequest": {
      const localizedMessage = messageField({ locale: stringField, message: stringField });
      return {
        fieldViolations: repeatedField(
          messageField({ field: stringField, description, reason: stringField, localizedMessage }),
        ),
      };
    }
    case "google.rpc.RequestInfo":
      return { requestId: stringField, servingData: stringField };
    case "google.rpc.ResourceInfo":
      return { resourceType: stringField, resourceName: stringField, owner: stringField, description };
    case "google.rpc.Help":
      return { links: repeatedField(messageField({ description, url: stringField })) };
    case "google.rpc.LocalizedMessage":
      return { locale: stringField, message: stringField };
    default:
      return undefined;
  }
}
