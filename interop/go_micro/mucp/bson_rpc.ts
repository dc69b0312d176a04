/**
 * BSON-RPC, the envelope of Go Micro's plugin `bsonrpc`: a document `{ServiceMethod, Seq, Error}`, followed by the
 * input or the output as a second document. Source: go-plugins v2 `codec/bsonrpc`.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { concat, EMPTY, looseText } from "../../../runtime/base/util/bytes.ts";
import { type BsonFields, readDocument, writeDocument } from "../go_bson.ts";
import { BSON_RPC_TYPE } from "./content_types.ts";
import type { RpcEnvelope } from "./envelope.ts";

/** An empty BSON document. It is sent if there is no payload, because Go always reads a second document. */
const EMPTY_DOCUMENT = Uint8Array.of(5, 0, 0, 0, 0);

/**
 * The BSON-RPC envelope. A response repeats the request's `Seq` with the same type, string or number. The id of a call
 * is that value as JSON.
 */
export const BSON_RPC: RpcEnvelope = {
  contentType: BSON_RPC_TYPE,
  payload: BSON_RPC_TYPE,

  readCall(body) {
    const { fields: { ServiceMethod: method, Seq: seq }, rest } = readRpcMessage(body, "call");
    if (typeof method !== "string" || method === "") {
      throw unreadableError("call", new TypeError("it names no method"));
    }
    const isInteger = typeof seq === "bigint" || Number.isSafeInteger(seq);
    return {
      endpoint: method,
      id: isInteger ? String(seq) : JSON.stringify(typeof seq === "string" ? seq : ""),
      input: rest,
    };
  },

  writeResult: ({ endpoint = "", id }, output) =>
    writeRpcMessage({ ServiceMethod: endpoint, Seq: seqOf(id), Error: "" }, output),

  writeFailure: (call, error) =>
    writeRpcMessage(
      { ServiceMethod: call?.endpoint ?? "", Seq: seqOf(call?.id ?? '""'), Error: error },
      EMPTY,
    ),

  writeCall: ({ endpoint, id, input }) => writeRpcMessage({ ServiceMethod: endpoint, Seq: id }, input),

  readAnswer(body) {
    const { fields: { Error: error }, rest } = readRpcMessage(body, "answer");
    const errorText = error instanceof Uint8Array ? looseText(error) : error;
    return errorText ? { output: EMPTY, error: String(errorText) } : { output: rest, error: undefined };
  },
};

/** Whether a body has more than one BSON document, and so is BSON-RPC. Plain BSON has a single document. */
export function hasTwoDocuments(body: Uint8Array): boolean {
  return body.length >= 10 &&
    new DataView(body.buffer, body.byteOffset).getUint32(0, true) <= body.length - 5;
}

function seqOf(id: string): string | bigint {
  return id.startsWith('"') ? JSON.parse(id) : BigInt(id);
}

function writeRpcMessage(header: BsonFields, payload: Uint8Array): Uint8Array {
  return concat([writeDocument(header), payload.length === 0 ? EMPTY_DOCUMENT : payload]);
}

function readRpcMessage(body: Uint8Array, messageKind: "call" | "answer"): ReturnType<typeof readDocument> {
  try {
    return readDocument(body, 1);
  } catch (cause) {
    throw unreadableError(messageKind, cause);
  }
}

function unreadableError(messageKind: "call" | "answer", cause: unknown): MuonError {
  return new MuonError(
    messageKind === "call" ? "invalid_argument" : "internal",
    `cannot read the ${messageKind} as BSON-RPC: ${messageOf(cause)}; the body must be two documents: ` +
      "{ServiceMethod, Seq}, and the message",
    { id: "muon.mucp", notProcessed: messageKind === "call", cause },
  );
}
