/**
 * What the implementation of a transport builds on: headers, errors and limits that protocols share.
 *
 * @module
 */

export { detailsFromJson, detailsToJson, MUON_ERROR, statusOfHttp } from "./internal/error_fields.ts";
export {
  formatContentType,
  formatTimeout,
  type HeaderFields,
  metadataFields,
  parseContentType,
  parseTimeout,
  readMetadata,
  readStatus,
  reservedKeyError,
  statusFields,
} from "./internal/grpc_wire.ts";
export { decodeValue, encodeValue } from "./internal/header_values.ts";
export { countedBytes, headersRefusal, headTooLong, tooMuchMetadata } from "./internal/metadata_limit.ts";
export { MAX_STUCK_METHODS } from "./muon_v1/abandoned.ts";
export { abortError, STOPPED } from "./muon_v1/errors.ts";
export { tlsFor } from "./internal/node_tls.ts";
export { withProtobufDetails } from "./internal/protobuf_details.ts";
export { extraRoom, RequestRoom, SHARED_REQUESTS, SocketlessConnection } from "./internal/open_requests.ts";
export { SilentTimeouts } from "./internal/silent_timeouts.ts";
export { speaksOf } from "./internal/speaks.ts";
