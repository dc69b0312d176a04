/**
 * Reads the headers and the status of a gRPC response.
 *
 * @module
 */

import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { headerOf, sameFields } from "../../../runtime/base/http/http2/fields.ts";
import { MuonError, type Status, withReason } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { HeaderField } from "../../../runtime/base/http/host.ts";
import {
  MUON_ERROR,
  parseContentType,
  readMetadata,
  readStatus,
  statusOfHttp,
} from "../../../runtime/transport/driver.ts";
import { readError } from "../../go_micro/mucp/errors.ts";
import { GRPC_ERROR_ID } from "../context.ts";
import { OUTPUT_STREAM, pairsOf } from "./headers.ts";

/** The parsed headers of a gRPC response. */
export interface ResponseHead {
  /** The fields that were read. */
  readonly fields: readonly HeaderField[];
  /** Content type of the call. */
  readonly contentType: string;
  /** The headers that are metadata. */
  readonly metadata: Metadata;
  /** Whether messages may be compressed. */
  readonly gzip: boolean;
  /** Whether the output is a stream; `undefined` if the server does not say. Only muon's servers do. */
  readonly streaming: boolean | undefined;
}

/**
 * Reads the headers of a response.
 *
 * @param contentType Content type of the call's messages.
 * @param previous The previous result on this connection. It is returned again if the fields are the same, as they usually
 *   are.
 * @throws {MuonError} If the response is not gRPC, or its messages cannot be read.
 */
export function readResponseHead(
  fields: readonly HeaderField[],
  contentType: string,
  previous?: ResponseHead,
): ResponseHead {
  if (previous?.contentType === contentType && sameFields(previous.fields, fields)) return previous;
  const status = Number(headerOf(fields, ":status"));
  const type = headerOf(fields, "content-type") ?? "";
  const parsedContentType = parseContentType(type);
  if (status !== 200 || parsedContentType?.web !== false) {
    const detail = `the response is not gRPC: HTTP ${status}, content type ${
      JSON.stringify(type.slice(0, 100))
    }`;
    throw new MuonError(statusOfHttp(status), detail, { id: GRPC_ERROR_ID });
  }
  // Also accept protobuf as the content type, because grpc-js and others report it whatever the codec is.
  if (
    parsedContentType.contentType !== contentType && parsedContentType.contentType !== "application/protobuf"
  ) {
    throw new MuonError(
      "internal",
      `the response is ${parsedContentType.contentType} instead of ${contentType}`,
      {
        id: GRPC_ERROR_ID,
      },
    );
  }
  const encoding = headerOf(fields, "grpc-encoding") ?? "identity";
  if (encoding !== "identity" && encoding !== "gzip") {
    const detail = `the response has the unsupported grpc-encoding ${JSON.stringify(encoding.slice(0, 40))}`;
    throw new MuonError("internal", detail, { id: GRPC_ERROR_ID });
  }
  const outputStreamHeader = headerOf(fields, OUTPUT_STREAM.name);
  const metadata = readMetadata(pairsOf(fields));
  const isStreaming = outputStreamHeader === null ? undefined : outputStreamHeader === OUTPUT_STREAM.value;
  return { fields, contentType, metadata, gzip: encoding === "gzip", streaming: isStreaming };
}

/** How a call ended. */
export interface Outcome {
  /** The error; `undefined` if the call succeeded. */
  readonly error: MuonError | undefined;
  /** The trailers that are metadata. */
  readonly trailer: Metadata;
}

const SUCCESS: Outcome = { error: undefined, trailer: Metadata.EMPTY };
/** Matches the beginning of an error in Go Micro's JSON format. */
const GO_MICRO_ERROR = /^\{(?:"id":"[^"]*",)?"code":\d+,"(?:detail|status)":/;

/** Reads the trailers of a response. */
export function readOutcome(trailers: readonly HeaderField[]): Outcome {
  if (trailers[0]?.name === "grpc-status" && trailers[0].value === "0") {
    if (trailers.length === 1 || (trailers.length === 2 && trailers[1]!.name === "grpc-message")) {
      return SUCCESS;
    }
  }
  const trailerEntries = pairsOf(trailers);
  let error = readStatus(trailerEntries, {});
  // deno-lint-ignore muon/texts -- the text is Go Micro's
  if (error !== undefined && GO_MICRO_ERROR.test(error.detail) && headerOf(trailers, MUON_ERROR) === null) {
    error = readError(error.detail, { id: GRPC_ERROR_ID, answered: true });
  }
  return { error, trailer: readMetadata(trailerEntries) };
}

/**
 * The status for each error code of a stream reset. Source:
 * {@link https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md#errors | gRPC over HTTP2}.
 */
const STATUS_OF_RESET: Readonly<Record<number, Status>> = {
  [ErrorCode.REFUSED_STREAM]: "unavailable",
  [ErrorCode.CANCEL]: "canceled",
  [ErrorCode.ENHANCE_YOUR_CALM]: "resource_exhausted",
  [ErrorCode.INADEQUATE_SECURITY]: "permission_denied",
};

/** Returns the error for a stream that was reset. If `code` is `undefined`, returns the error for a lost connection. */
export function resetError(code: number | undefined, reason: string): MuonError {
  const status = code === undefined ? "unavailable" : STATUS_OF_RESET[code] ?? "internal";
  const error = new MuonError(status, reason, {
    id: GRPC_ERROR_ID,
    notProcessed: code === ErrorCode.REFUSED_STREAM,
  });
  return code === ErrorCode.INTERNAL_ERROR ? withReason(error, "stream_reset") : error;
}
