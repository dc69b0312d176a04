/**
 * Reads the outcome at the end of a response in envelopes. Only clients need this file.
 *
 * @module
 */

import { MuonError, type Where } from "../../base/model/errors.ts";
import { isKey, isValue, Metadata } from "../../base/model/metadata.ts";
import { looseText, text } from "../../base/util/bytes.ts";
import { readJson } from "../../base/util/json.ts";
import { MUON_ERROR } from "../internal/error_fields.ts";
import { type HeaderFields, readMetadata, readStatus } from "../internal/grpc_wire.ts";
import { decodeValue } from "../internal/header_values.ts";
import { errorFieldsOf, errorOf } from "./errors.ts";
import { GRPC_WEB, type StreamEnd, type StreamProtocol } from "./stream_protocol.ts";

/** Reads the content of the last envelope. Never throws: malformed content is an error of the call. */
export function readEnd(protocol: StreamProtocol, body: Uint8Array, where: Where): StreamEnd {
  return protocol === GRPC_WEB ? endOfGrpcWeb(body, where) : endOfConnect(body, where);
}

/** Reads gRPC's trailers. A response without a body has them in its headers. */
export function endOfTrailers(fields: HeaderFields, where: Where): StreamEnd {
  return { error: readStatus(fields, where), trailer: readMetadata(fields) };
}

function endOfConnect(body: Uint8Array, where: Where): StreamEnd {
  let endMessage: { readonly error?: unknown; readonly metadata?: unknown };
  try {
    endMessage = Object(readJson(text(body)));
  } catch (cause) {
    const error = new MuonError("internal", "cannot read how the stream ended", {
      id: "muon.http",
      where,
      cause,
    });
    return { error, trailer: Metadata.EMPTY };
  }
  const entries = readTrailerRecord(endMessage.metadata);
  const fields = errorFieldsOf(entries.get(MUON_ERROR), endMessage.error);
  entries.delete(MUON_ERROR);
  const trailer = Metadata.trusted(entries);
  if (endMessage.error === undefined || endMessage.error === null) return { error: undefined, trailer };
  const error = errorOf(endMessage.error, "unknown", { ...fields, where }) ??
    new MuonError("unknown", "the stream ended with an error without a text", { id: "muon.http", where });
  return { error, trailer };
}

function endOfGrpcWeb(body: Uint8Array, where: Where): StreamEnd {
  const fields = looseText(body).split("\n").flatMap((line) => {
    const colonIndex = line.indexOf(":");
    return colonIndex < 0
      ? []
      : [line.slice(0, colonIndex).trim().toLowerCase(), line.slice(colonIndex + 1).trim()];
  });
  return endOfTrailers(fields, where);
}

/** Reads the trailers from the final envelope of a Connect stream. Ignores entries that are not valid metadata. */
function readTrailerRecord(record: unknown): Map<string, string> {
  const entries = new Map<string, string>();
  for (const [name, values] of Object.entries(record ?? {})) {
    if (!Array.isArray(values)) continue;
    const key = name.toLowerCase();
    const value = values.filter((item) => typeof item === "string").join(", ");
    if (isKey(key) && isValue(value)) entries.set(key, decodeValue(value));
  }
  return entries;
}
