/**
 * Codecs convert values to bytes and back.
 *
 * @module
 */

import type { ProtoFile } from "../base/model/proto_file.ts";
import type { AnySchema } from "../base/schema/schema.ts";

/** Content type of protobuf's binary format. */
export const PROTOBUF = "application/protobuf";

/** Content type of CBOR. */
export const CBOR = "application/cbor";
/** Content type of CBOR that may be packed. Only muon.v1 carries it. */
export const PACKED_CBOR = "application/vnd.muon.packed";
/** The same, for a caller that turns the outputs into JSON. The callee may do that for the caller. */
export const PACKED_CBOR_FOR_JSON = "application/vnd.muon.packed;output=json";

/**
 * Call option of muon's gateway: the caller only turns the outputs into JSON, and takes a `JsonOutput` in place of a
 * value. It is a symbol, so that nothing that comes from outside can set it.
 */
export const TAKES_JSON: unique symbol = Symbol("takes JSON");

/** The limits `maxMessage` of a connection that carries packed CBOR. They apply to the size of a value in plain CBOR. */
export interface PackingLimits {
  /** The limit of the other side, in bytes. */
  readonly maxSent: number;
  /** The limit of this side, in bytes. */
  readonly maxReceived: number;
}

/** Encodes and decodes values. */
export interface Marshal {
  /**
   * Encodes a value. The bytes may be a view into a larger buffer. Do not change them later: they may still wait to be
   * sent.
   *
   * @throws {TypeError} If the codec cannot write the value.
   */
  encode(value: unknown): Uint8Array;
  /**
   * As {@link Marshal.encode}, for bytes that are only sent. muon may use their buffer for another message after that.
   *
   * @default {encode}
   */
  encodeToSend?(value: unknown): Uint8Array;
  /**
   * Encodes a value as text, if the format is text, for transports that send text. `undefined` stands for no bytes.
   *
   * @throws {TypeError} If the codec cannot write the value.
   */
  text?(value: unknown): string | undefined;
  /**
   * Decodes a value. Byte arrays in it may be views of `bytes`.
   *
   * @throws {MuonError} `invalid_argument` if the bytes are not what the content type says.
   */
  decode(bytes: Uint8Array): unknown;
  /**
   * Returns the marshal for the values of a schema, if the format cannot tell some types apart. It is called for each
   * call, so keep the results.
   *
   * @default {this one serves all}
   */
  forSchema?(schema: AnySchema): Marshal;
}

/** Encodes and decodes the values of one content type. */
export interface Codec {
  /** Content type, such as `application/json`. */
  readonly contentType: string;
  /** Returns the encoder and decoder. muon calls it once, when the process starts. */
  bind(): Marshal;
}

/** A type that has its own codec, such as a protobuf message. A schema has it in the property `~codec`. */
export interface TypeInfo {
  /** Full name of the type: `acme.shop.v1.Item`. */
  readonly name: string;
  /** Returns the file that declares it. */
  file(): ProtoFile;
  /**
   * Returns the encoder and decoder for a content type.
   *
   * @param plain The codec of that content type for values without a type.
   */
  marshal(contentType: string, plain: Marshal): Marshal;
  /** Returns the encoder of another message, for a detail of an error; `undefined` if no message has that name. @default {none} */
  detailEncoder?(name: string): ((value: unknown) => Uint8Array) | undefined;
  /** Converts what it can of a value to the form of the type's values, and adds no defaults. @default {there is one form} */
  readonly objectForm?: (value: unknown) => unknown;
  /** As the schema, for a value that is stored already. It keeps wrong fields, and returns `undefined` for no message. @default {the schema} */
  readonly restore?: (value: unknown) => unknown;
}

/** Returns the type of a schema that has its own codec; `undefined` for other schemas. */
export function typeOf(schema: AnySchema | undefined): TypeInfo | undefined {
  return (schema as { readonly "~codec"?: TypeInfo } | undefined)?.["~codec"];
}

/** Returns a marshal that decodes with `reader` and encodes with `writer`. */
export function joinMarshals(reader: Marshal, writer: Marshal): Marshal {
  return reader === writer ? reader : {
    decode: reader.decode.bind(reader),
    encode: writer.encode.bind(writer),
    encodeToSend: writer.encodeToSend?.bind(writer),
    text: writer.text?.bind(writer),
  };
}

/** Codecs of muon that are loaded only if they are chosen by name. */
export type CodecName = "msgpack" | "bson" | "bsonrpc";
/** All values of {@link CodecName}. */
export const CODEC_NAMES: readonly CodecName[] = ["msgpack", "bson", "bsonrpc"];
