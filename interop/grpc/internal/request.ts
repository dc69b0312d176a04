/**
 * Reads the headers of a gRPC request.
 *
 * @module
 */

import { indexedField } from "../../../runtime/base/http/http2/fields.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { HeaderField } from "../../../runtime/base/http/host.ts";
import { routeOf } from "../../../runtime/transport/http/paths.ts";
import {
  countedBytes,
  parseContentType,
  parseTimeout,
  readMetadata,
  tooMuchMetadata,
} from "../../../runtime/transport/driver.ts";
import type { RequestHeader } from "../../../runtime/transport/transport.ts";
import { GRPC_ERROR_ID } from "../context.ts";
import {
  ACCEPT_GZIP,
  FIRST_MESSAGE_TIMEOUT,
  INPUT_STREAM,
  NAMESPACES_HEADER_NAME,
  OUTPUT_STREAM,
  OUTPUT_VALUE,
  TRACE_SEED,
  USER_AGENT,
} from "./headers.ts";

/** The message format and the response headers that follow from a request's `content-type` header. */
interface Format {
  /** Content type of the messages. */
  readonly contentType: string;
  /** The response headers for clients other than muon's. */
  readonly standardResponseHeaders: readonly HeaderField[];
  /** The response headers for muon's client if the output is a single value. */
  readonly value: readonly HeaderField[];
  /** The response headers for muon's client if the output is a stream. */
  readonly stream: readonly HeaderField[];
}

const STATUS_OK = indexedField(":status", "200");
/** Maximum number of cached formats. The limit is needed because clients may send any number of content types. */
const MAX_FORMATS = 32;
const formatCache = new Map<string, Format>();

function formatOf(header: string): Format {
  let format = formatCache.get(header);
  if (format !== undefined) return format;
  const plainHeaders = [STATUS_OK, indexedField("content-type", header), ACCEPT_GZIP];
  const contentType = parseContentType(header)?.contentType ?? header;
  format = {
    contentType,
    standardResponseHeaders: plainHeaders,
    value: [...plainHeaders, OUTPUT_VALUE],
    stream: [...plainHeaders, OUTPUT_STREAM],
  };
  if (formatCache.size >= MAX_FORMATS) formatCache.clear();
  formatCache.set(header, format);
  return format;
}

/** The headers of a request. */
export class GrpcRequest implements RequestHeader {
  readonly service: string;
  readonly endpoint: string;
  readonly contentType: string;
  readonly idempotent = false;
  readonly metadata: Metadata = Metadata.EMPTY;
  readonly timeout: number = 0;
  readonly namespaces: string | undefined = undefined;
  readonly method: string = "";
  /** Which library sent the request. */
  readonly client: "muon" | "go-micro" | "other" = "other";
  /** Whether muon's client says that the input is a stream. */
  readonly inputStream: boolean = false;
  /** Whether messages may be compressed. */
  readonly gzip: boolean;
  readonly format: Format;
  readonly fields: readonly HeaderField[];
  /** The seed from which the call's trace id is derived: the start of that id, in hex. */
  readonly traceSeed: string | undefined;
  /** The error with which the request must be refused; `undefined` if the request is valid. */
  readonly error: MuonError | undefined;

  /** @param maxMetadata Maximum size of the metadata, in bytes. */
  constructor(fields: readonly HeaderField[], maxMetadata: number) {
    let path = "", type = "", encoding = "identity";
    let timeout: string | undefined,
      firstMessageTimeout: string | undefined,
      metadataPairs: string[] | undefined;
    for (const { name, value } of fields) {
      switch (name) {
        case ":method":
          this.method = value;
          break;
        case ":path":
          path = value;
          break;
        case "content-type":
          type = value;
          break;
        case ":scheme":
        case ":authority":
        case "te":
        case "grpc-accept-encoding":
          break;
        case "user-agent":
          if (value === USER_AGENT.value) this.client = "muon";
          break;
        case "grpc-timeout":
          timeout = value;
          break;
        case "grpc-encoding":
          encoding = value;
          break;
        case "x-content-type":
          if (this.client === "other") this.client = "go-micro";
          break;
        case FIRST_MESSAGE_TIMEOUT:
          firstMessageTimeout = value;
          break;
        case TRACE_SEED:
          // A caller of 0.3.0 sends the suffix `m`, which has no meaning.
          if (/^[\da-f]{16}m?$/.test(value)) this.traceSeed = value;
          break;
        case NAMESPACES_HEADER_NAME:
          this.namespaces = value;
          break;
        case INPUT_STREAM.name:
          this.inputStream = true;
          break;
        default:
          (metadataPairs ??= []).push(name, value);
      }
    }
    this.fields = fields;
    const route = routeOf(path);
    // Without a package in the .proto file, the path is /Handler/Method, and the server finds the service.
    this.service = route?.service ?? "";
    this.endpoint = route?.endpoint ?? path.slice(1).replace("/", ".");
    this.format = formatOf(type);
    this.contentType = this.format.contentType;
    this.gzip = encoding === "gzip";
    if (this.client === "muon") timeout ??= firstMessageTimeout;
    else this.traceSeed = undefined;
    try {
      if (metadataPairs !== undefined) this.metadata = checkedMetadata(metadataPairs, maxMetadata);
      if (timeout !== undefined) this.timeout = parseTimeout(timeout);
      if (!this.gzip && encoding !== "identity") throw unknownEncodingError(encoding);
    } catch (error) {
      this.error = MuonError.from(error);
    }
  }

  /** Whether the user agent names muon's client. A proxy may have added its own name. */
  get mentionsMuon(): boolean {
    return this.fields.some(({ name, value }) => name === "user-agent" && value.includes(USER_AGENT.value));
  }
}

function checkedMetadata(pairs: readonly string[], limit: number): Metadata {
  const metadata = readMetadata(pairs);
  let characterCount = 0;
  for (const text of pairs) characterCount += text.length;
  // A character of a header has at most two bytes in UTF-8, so most metadata need not be measured.
  if (2 * characterCount <= limit || countedBytes(metadata) <= limit) return metadata;
  throw tooMuchMetadata(countedBytes(metadata), { limit, id: GRPC_ERROR_ID, notProcessed: true });
}

function unknownEncodingError(encoding: string): MuonError {
  const detail = `grpc-encoding must be gzip or identity: current value is ${
    JSON.stringify(encoding.slice(0, 40))
  }`;
  return new MuonError("unimplemented", detail, { id: GRPC_ERROR_ID, notProcessed: true });
}
