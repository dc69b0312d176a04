/**
 * The ways in which muon writes and reads the values of users. A new encoding needs a row in {@link ENCODINGS}.
 *
 * @module
 */

import { createBsonCodec } from "../../../runtime/codec/bson.ts";
import { createBsonRpcCodec } from "../../../interop/go_micro/bson_rpc_codec.ts";
import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { createCodecs } from "../../../runtime/codec/default_codecs.ts";
import { json } from "../../../runtime/codec/json.ts";
import { createMsgpackCodec } from "../../../runtime/codec/msgpack.ts";
import { JSON_OUTPUT_MARK, PACKED_MARK } from "../../../runtime/codec/packed/format.ts";
import { decodeEvent, type EncodedEvent, encodeEvent } from "../../../runtime/events/internal/event_codec.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { Value } from "../../../interop/protobuf/derived/well_known.ts";
import * as responses from "../../../os/responses/internal/response.ts";
import * as facts from "../../../os/workflow/replay/journal_entries.ts";
import { tag, untag } from "../../../web/client/tagged_json.ts";
import { taggedJson } from "../../../web/calls/typed_call_policy.ts";
import { jsonOfOutput } from "../../../web/gateway/internal/json_outputs.ts";
import { packed } from "../../support/suites/packed_properties.ts";
import { CBOR, type Column, fits, JSON_TEXT, REFUSED, UNSPECIFIED } from "./expected.ts";

/** A writer with its reader. */
export interface Encoding<Message = Uint8Array> {
  /** The columns of the manual's table that a value passes, in order. */
  readonly columns: readonly Column[];
  /** Throws if it refuses the value. */
  write(value: unknown): Message;
  read(message: Message): unknown;
  /** For a writer that chooses among forms: whether a message has the form that this row is about. Many must have it. */
  hasForm?(message: Message): boolean;
  /** Whether the value must be in a field of an object. */
  readonly needsObject?: boolean;
}

const CBOR_CODEC = cbor().bind();
const JSON_CODEC = json().bind();
const CODECS = createCodecs([], LIMITS);
const TAGGED_CODEC = taggedJson(LIMITS);
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

const MESSAGE_PACK: Column = {
  ...CBOR,
  key: (key) => key === "__proto__" ? REFUSED : CBOR.key(key),
  bigint: (bigint) => fits(64, bigint) ? bigint : REFUSED,
  collections: REFUSED,
  undefinedField: "left out",
  undefinedItem: REFUSED,
};
const BSON: Column = {
  ...MESSAGE_PACK,
  key: (key) => key.includes("\0") ? REFUSED : MESSAGE_PACK.key(key),
  number: (number) => number,
};
/** Without a schema, Go's BSON does not tell bytes from texts, or a small bigint from a number. */
const GO_BSON: Column = {
  ...BSON,
  bigint: (bigint) => fits(64, bigint) ? JSON_TEXT.bigint(bigint) : REFUSED,
  bytes: () => UNSPECIFIED,
};
const TAGGED: Column = {
  ...CBOR,
  text: JSON_TEXT.text,
  key: JSON_TEXT.key,
  // The client counts digits, and the gateway's next encoding counts bits.
  bigint: (bigint) => fits(513, bigint) ? bigint : UNSPECIFIED,
  bytes: (bytes, given) => given instanceof DataView ? REFUSED : bytes,
  collections: REFUSED,
  methods: REFUSED,
  undefinedField: "left out",
};
/** A field with `undefined` arrives as in JSON if the rest of the event is JSON, and otherwise as in CBOR. */
const EVENT: Column = { ...CBOR, undefinedField: UNSPECIFIED };
/** For an encoding that has rules of its own for all but the values of JSON. */
const ONLY_JSON: Column = {
  text: CBOR.text,
  key: (key) => key === "__proto__" ? UNSPECIFIED : CBOR.key(key),
  number: (number) => Math.abs(number) < 2 ** 53 && !Object.is(number, -0) ? number : UNSPECIFIED,
  bigint: () => UNSPECIFIED,
  date: () => UNSPECIFIED,
  bytes: () => UNSPECIFIED,
  collections: UNSPECIFIED,
  methods: UNSPECIFIED,
  undefinedField: UNSPECIFIED,
  undefinedItem: UNSPECIFIED,
  others: UNSPECIFIED,
};

function through(column: Column, writer: Marshal, reader: Marshal = writer): Encoding {
  return { columns: [column], write: (value) => writer.encode(value), read: (bytes) => reader.decode(bytes) };
}

/** The encodings, by name. */
export const ENCODINGS: Readonly<Record<string, Encoding<unknown>>> = {
  "CBOR": through(CBOR, CBOR_CODEC),
  "CBOR that the library writes": { ...through(CBOR, CBOR_CODEC), write: CBOR_CODEC.encodeOther },
  "packed CBOR": { ...through(CBOR, packed()), hasForm: (bytes: Uint8Array) => bytes[0] === PACKED_MARK },
  "an output for a gateway": {
    columns: [CBOR, JSON_TEXT],
    write: (value) => packed({ json: "writes" }).encode(value),
    read: (bytes: Uint8Array) =>
      JSON_CODEC.decode(jsonOfOutput(packed({ json: "reads" }).decode(bytes), JSON_CODEC)),
    hasForm: (bytes: Uint8Array) => bytes[0] === JSON_OUTPUT_MARK,
  },
  "JSON": through(JSON_TEXT, JSON_CODEC),
  "JSON as text": {
    ...through(JSON_TEXT, JSON_CODEC),
    write: (value) => encoder.encode(JSON_CODEC.text!(value)),
  },
  "JSON of another program": {
    ...through({ ...ONLY_JSON, text: JSON_TEXT.text, key: JSON_TEXT.key }, JSON_CODEC),
    write: (value) => encoder.encode(JSON.stringify(value)),
  },
  "MessagePack": through(MESSAGE_PACK, (await createMsgpackCodec()).bind()),
  "BSON": { ...through(BSON, (await createBsonCodec()).bind()), needsObject: true },
  "BSON-RPC": { ...through(GO_BSON, createBsonRpcCodec(LIMITS).bind()), needsObject: true },
  "protobuf": { ...through(ONLY_JSON, Value), needsObject: true },
  "an event": {
    columns: [EVENT],
    write: (event) => encodeEvent(event, CODECS, { name: "topic" }),
    read: (message: EncodedEvent) => decodeEvent({ id: "1", ...message }, CODECS),
    hasForm: ({ header }: EncodedEvent) => "Muon-Event" in header,
  },
  "an input of the browser client": {
    ...through(TAGGED, TAGGED_CODEC),
    write: (value) => encoder.encode(JSON.stringify(tag(value))),
  },
  "an output for the browser client": {
    ...through(TAGGED, TAGGED_CODEC),
    read: (bytes: Uint8Array) => untag(JSON.parse(decoder.decode(bytes))),
  },
  "a value that a workflow stores": {
    columns: [CBOR],
    write: (value) => facts.encodeValue(value, "value"),
    read: facts.decode,
  },
  "a response that once and cached store": {
    columns: [{ ...CBOR, others: UNSPECIFIED }],
    write: (value) => responses.encodeStoredValue(value as object),
    read: responses.decodeStoredValue,
    needsObject: true,
  },
};
