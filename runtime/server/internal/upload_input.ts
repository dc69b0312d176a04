/**
 * Builds the input of a method that takes an upload. `transport/upload.ts` describes the messages of such a call.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import type { EndpointDefinition } from "../../base/model/definition.ts";
import type { MuonError } from "../../base/model/errors.ts";
import { ownError } from "../../base/model/own_errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { isObject } from "../../base/model/record/record.ts";
import { Shape } from "../../base/schema/json_shape.ts";
import { jsonSchema } from "../../base/schema/schema.ts";
import { receiveUpload, UPLOAD_HEADER_FIELDS } from "../upload.ts";
import { type Upload, uploadOf } from "../../base/model/http_route.ts";
import type { UploadHeader } from "../../transport/upload.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { stopCall } from "./rechecks.ts";

/** The upload of a method that this process serves. */
export interface ServedUpload extends Upload {
  /** Those of {@link UPLOAD_HEADER_FIELDS} that the input's schema has. */
  readonly headerFields: readonly typeof UPLOAD_HEADER_FIELDS[number][];
}

/** Returns the upload that an endpoint takes, if it takes one. */
export function servedUploadOf({ metadata, input }: EndpointDefinition): ServedUpload | undefined {
  const upload = uploadOf(metadata);
  if (upload === undefined) return undefined;
  const { fields } = Shape.of(jsonSchema(input, "input").schema);
  return { ...upload, headerFields: UPLOAD_HEADER_FIELDS.filter((name) => fields.has(name)) };
}

/** Options of {@link readUploadInput}. */
export interface UploadInputOptions {
  /** Times the pauses. */
  readonly clock: Clock;
  /** The longest pause, in ms. @default {LIMITS.bodyTimeout} */
  readonly bodyTimeout?: number | undefined;
  /** What the method takes. */
  readonly upload: ServedUpload;
  /** Decodes the fields of the input. */
  readonly marshal: Marshal;
}

/**
 * Reads the fields of an input, and returns them with the stream of the upload, which is still unread.
 *
 * @throws {MuonError} If the call has no upload, or declares too many bytes.
 */
export async function readUploadInput(
  call: IncomingCall,
  { upload: { field, maxSize, headerFields }, marshal, clock, bodyTimeout = LIMITS.bodyTimeout }:
    UploadInputOptions,
): Promise<object> {
  const requestBody = call.upload;
  if (requestBody === undefined && call.body !== undefined) throw missingUploadError(call, field);
  const messages = call.messages[Symbol.asyncIterator]();
  const first = await messages.next();
  const fields = first.done ? undefined : marshal.decode(first.value);
  const header: unknown = requestBody ?? Object(fields)[field];
  if (!isObject(fields) || !isHeader(header)) throw missingUploadError(call, field);
  const size = header.size ?? (isSize(fields.contentLength) ? fields.contentLength : undefined);
  const bodyReader = requestBody?.stream().getReader();
  const read = async (): Promise<Uint8Array | undefined> => {
    const { done, value } = await (bodyReader?.read() ?? messages.next());
    // Check the call too, because a transport may end the messages of a call that is over without an error.
    if (call.over) throw ownError("canceled", "The call is over");
    return done ? undefined : value;
  };
  const { stream } = receiveUpload(read, {
    maxSize,
    size,
    clock,
    // The entry point measures the pauses of a request's body itself.
    bodyTimeout: requestBody === undefined ? bodyTimeout : Infinity,
    id: "muon.server",
    onFailure: (error) => stopCall(call, error),
  });
  const headerValues = {
    contentType: header.type ?? fields.contentType ?? "application/octet-stream",
    contentLength: size ?? fields.contentLength,
  };
  const input: Record<string, unknown> = { ...fields, [field]: stream };
  for (const name of headerFields) if (headerValues[name] !== undefined) input[name] = headerValues[name];
  return input;
}

function isHeader(value: unknown): value is UploadHeader {
  return isObject(value) && (value.size === undefined || isSize(value.size)) &&
    (value.type === undefined || typeof value.type === "string");
}

function isSize(value: unknown): value is number {
  return Number.isSafeInteger(value) && value as number >= 0;
}

function missingUploadError({ head }: IncomingCall, field: string): MuonError {
  return ownError(
    "invalid_argument",
    `${head.endpoint} takes an upload: send it as the body of a request to its route, or give muon's client a Blob ` +
      `or a ReadableStream as "${field}"`,
  );
}
