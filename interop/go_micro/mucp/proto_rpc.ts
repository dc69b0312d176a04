/**
 * proto-rpc, the envelope for protobuf calls in Go Micro's first generation (2016 to 2018). It has two parts, each
 * after its length as 32 bits big-endian. The first part names the method:
 * `{ string service_method = 1; fixed64 seq = 2; string error = 3; }`. The second part is the input or the output.
 * Source: go-micro v5 `codec/protorpc`; {@link https://protobuf.dev/programming-guides/encoding/ | protobuf's
 * encoding}.
 *
 * @module
 */

import { concat, EMPTY, text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { bytesField, fieldsOf } from "../../../runtime/base/util/protobuf_fields.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { viewOf } from "./grpc_frame.ts";
import { PROTO_RPC_TYPE, PROTOBUF_TYPE } from "./content_types.ts";
import type { RpcEnvelope } from "./envelope.ts";

/** The envelope in two parts. The id is the sequence number in decimal. */
export const PROTO_RPC: RpcEnvelope = {
  contentType: PROTO_RPC_TYPE,
  payload: PROTOBUF_TYPE,

  readCall(body) {
    const { envelope, payload } = read(body, "call");
    if (envelope.method === "") throw unreadable("call", new RangeError("it names no method"));
    return { endpoint: envelope.method, id: envelope.seq, input: payload };
  },

  writeResult: ({ endpoint = "", id }, output) => write({ method: endpoint, seq: id, error: "" }, output),

  writeFailure: (call, error) =>
    write({ method: call?.endpoint ?? "", seq: call?.id ?? "0", error: error || "unspecified error" }, EMPTY),

  writeCall: ({ endpoint, id, input }) => write({ method: endpoint, seq: id, error: "" }, input),

  readAnswer(body) {
    const { envelope, payload } = read(body, "answer");
    return { output: payload, error: envelope.error === "" ? undefined : envelope.error };
  },
};

/** The first part. */
interface Header {
  readonly method: string;
  /** Sequence number in decimal, because a `number` cannot hold 64 bits. */
  readonly seq: string;
  readonly error: string;
}

// Keys of the first part's fields: number << 3 | wire type.
const METHOD = 1 << 3 | 2;
const SEQ = 2 << 3 | 1;
const ERROR = 3 << 3 | 2;

function write({ method, seq, error }: Header, payload: Uint8Array): Uint8Array {
  const fields: Uint8Array[] = [];
  if (method !== "") fields.push(bytesField(METHOD, utf8(method)));
  if (seq !== "0") {
    const field = new Uint8Array(9);
    field[0] = SEQ;
    new DataView(field.buffer).setBigUint64(1, BigInt(seq), true);
    fields.push(field);
  }
  if (error !== "") fields.push(bytesField(ERROR, utf8(error)));
  const header = concat(fields);
  return concat([lengthOf(header), header, lengthOf(payload), payload]);
}

function lengthOf(part: Uint8Array): Uint8Array {
  const length = new Uint8Array(4);
  new DataView(length.buffer).setUint32(0, part.length);
  return length;
}

function read(
  body: Uint8Array,
  what: "call" | "answer",
): { readonly envelope: Header; readonly payload: Uint8Array } {
  try {
    const first = part(body, 0);
    const second = part(body, 4 + first.length);
    const more = body.length - 8 - first.length - second.length;
    if (more > 0) throw new RangeError(`${more} bytes follow its two parts`);
    return { envelope: readHeader(first), payload: second };
  } catch (cause) {
    throw unreadable(what, cause);
  }
}

function part(body: Uint8Array, at: number): Uint8Array {
  if (at + 4 > body.length) throw cut(body, at);
  const length = viewOf(body).getUint32(at);
  const end = at + 4 + length;
  if (end > body.length) throw cut(body, at);
  return body.subarray(at + 4, end);
}

function cut(body: Uint8Array, at: number): RangeError {
  return new RangeError(`it has ${body.length} bytes, and is cut in the part that begins at ${at}`);
}

function readHeader(bytes: Uint8Array): Header {
  const fields = new Map(fieldsOf(bytes, "its first part"));
  const seq = fields.get(SEQ);
  return {
    method: text(fields.get(METHOD) ?? EMPTY),
    seq: seq === undefined ? "0" : String(viewOf(seq).getBigUint64(0, true)),
    error: text(fields.get(ERROR) ?? EMPTY),
  };
}

function unreadable(what: "call" | "answer", cause: unknown): MuonError {
  return new MuonError(
    what === "call" ? "invalid_argument" : "internal",
    `cannot read the ${what} as proto-rpc: ${messageOf(cause)}; the body must be two ` +
      "parts, each behind its length as 32 bits big-endian: an envelope that names the method, and a protobuf message",
    { id: "muon.mucp", notProcessed: what === "call", cause },
  );
}
