/**
 * The layers around memberlist's messages: label, encryption, checksum, compression, and several messages in one
 * datagram. Source: `net.go`, `label.go`, `security.go` and `util.go` of memberlist v0.5.4.
 *
 * @module
 */

import type { Entropy } from "../../../base/system/entropy.ts";
import type { Cipher } from "../../../base/system/peers.ts";
import { concat, EMPTY, hasAt, utf8 } from "../../../base/util/bytes.ts";
import { crc32 } from "../../../base/util/crc32.ts";
import { decompress } from "./lzw.ts";
import {
  decodeFromDatagram,
  encodeForStream,
  fieldsOf,
  GOSSIP_MESSAGE_TYPE,
  type GossipMessage,
  MAX_MEMBERS,
  memberStateOf,
  messageOfFields,
} from "./messages.ts";
import { type MsgpackFields, readStruct } from "./msgpack.ts";

/** Maximum size of a message on a TCP stream, before and after decompression, in bytes. */
export const MAX_STREAM_BYTES = 8 * 1024 * 1024;
/** Maximum size of a datagram after decompression, in bytes. */
const MAX_DATAGRAM_BYTES = 65_536;
const MAX_NESTING = 4;
const NONCE_BYTES = 12;
/** Bytes that encryption adds: version, nonce and tag. */
const ENCRYPTION_OVERHEAD = 1 + NONCE_BYTES + 16;

/** Options of {@link Envelope}. */
export interface EnvelopeOptions {
  /**
   * AES keys. The first key is used to encrypt, and all keys are tried to decrypt. Without keys, messages are not
   * encrypted.
   */
  readonly keys: readonly Uint8Array[];
  /** Label of the ring, or the empty string. */
  readonly label: string;
  /** The AES-GCM implementation. */
  readonly cipher: Cipher;
  /** Source of nonces. */
  readonly entropy: Entropy;
}

/** Which way a message travels on a stream. Only requests begin with the label. */
export type Direction = "request" | "response";

/**
 * Receives the chunks of a stream, and returns the message once it is complete. Throws a `RangeError` if the message is
 * invalid.
 */
export type StreamReader = (chunk: Uint8Array) => GossipMessage | undefined;

/** Wraps and unwraps the messages of one ring. */
export class Envelope {
  readonly #options: EnvelopeOptions;
  readonly #label: Uint8Array;
  readonly #header: Uint8Array;

  constructor(options: EnvelopeOptions) {
    this.#options = options;
    const label = this.#label = utf8(options.label);
    this.#header = label.length === 0
      ? EMPTY
      : concat([Uint8Array.of(GOSSIP_MESSAGE_TYPE.label, label.length), label]);
  }

  /** Maximum number of bytes that a datagram needs in addition to its messages and their 2-byte lengths. */
  get overhead(): number {
    return this.#header.length + ENCRYPTION_OVERHEAD + 2;
  }

  /** Returns a datagram with up to 255 encoded messages. */
  datagram(messages: readonly Uint8Array[]): Uint8Array {
    const body = messages.length === 1 ? messages[0]! : concat([
      Uint8Array.of(
        GOSSIP_MESSAGE_TYPE.compound,
        messages.length,
        ...messages.flatMap(({ length }) => [length >> 8, length]),
      ),
      ...messages,
    ]);
    return concat([this.#header, ...this.#isEncrypted ? this.#encrypt(body, this.#label) : [body]]);
  }

  /** Returns the messages of a datagram. @throws {RangeError} If the datagram is invalid, or belongs to another ring. */
  readDatagram(datagram: Uint8Array): GossipMessage[] {
    checkLabel(datagram, this.#header);
    let body = datagram.subarray(this.#header.length);
    if (this.#isEncrypted) body = this.#decrypt(body, this.#label);
    if (body[0] === GOSSIP_MESSAGE_TYPE.checksum) {
      if (crc32(body.subarray(5)) !== uint32(body, 1)) throw new RangeError("the checksum is wrong");
      body = body.subarray(5);
    }
    return unwrapDatagram(body, { depth: 0, budget: { bytes: MAX_DATAGRAM_BYTES } });
  }

  /** Returns the bytes of a message on a stream. */
  stream(message: GossipMessage, direction: Direction): Uint8Array {
    const header = direction === "request" ? this.#header : EMPTY;
    const body = encodeForStream(message);
    if (!this.#isEncrypted) return concat([header, body]);
    const length = body.length + ENCRYPTION_OVERHEAD;
    const head = Uint8Array.of(
      GOSSIP_MESSAGE_TYPE.encrypted,
      length >> 24,
      length >> 16,
      length >> 8,
      length,
    );
    return concat([header, head, ...this.#encrypt(body, concat([head, this.#label]))]);
  }

  /**
   * Returns a reader for one stream. The reader resumes parsing where it stopped, so many small chunks cost no more
   * than one large chunk.
   */
  streamReader(direction: Direction): StreamReader {
    const input = new InputBuffer(EMPTY);
    const parser = this.#parse(input, direction === "request" ? this.#header : EMPTY);
    return (chunk) => {
      input.append(chunk);
      return parser.next().value;
    };
  }

  get #isEncrypted(): boolean {
    return this.#options.keys.length > 0;
  }

  *#parse(input: InputBuffer, header: Uint8Array): Parser<GossipMessage> {
    const start = yield* input.bytes(header.length + 1);
    checkLabel(start, header);
    const type = start.at(-1)!;
    if (type !== GOSSIP_MESSAGE_TYPE.encrypted) {
      if (this.#isEncrypted) {
        throw new RangeError("the message is not encrypted: the peer has no --gossip_key");
      }
      return yield* parseMessage(type, input);
    }
    if (!this.#isEncrypted) throw new RangeError("the message is encrypted: set --gossip_key");
    const length = yield* input.bytes(4);
    const associatedData = concat([Uint8Array.of(type), length, this.#label]);
    return parseComplete(this.#decrypt(yield* input.bytes(uint32(length, 0)), associatedData));
  }

  #encrypt(body: Uint8Array, associatedData: Uint8Array): Uint8Array[] {
    const { keys, cipher, entropy } = this.#options;
    const nonce = entropy.fill(new Uint8Array(NONCE_BYTES));
    return [
      Uint8Array.of(1),
      nonce,
      cipher.encrypt(body, { key: keys[0]!, nonce, associated: associatedData }),
    ];
  }

  /** Accepts version 1 of the encryption. Version 0 belongs to memberlist's protocol 1, which is not supported. */
  #decrypt(body: Uint8Array, associatedData: Uint8Array): Uint8Array {
    const { keys, cipher } = this.#options;
    for (const key of body[0] === 1 && body.length > ENCRYPTION_OVERHEAD ? keys : []) {
      const plaintext = cipher.decrypt(body.subarray(1 + NONCE_BYTES), {
        key,
        nonce: body.subarray(1, 1 + NONCE_BYTES),
        associated: associatedData,
      });
      if (plaintext !== undefined) return plaintext;
    }
    throw new RangeError(
      "the message cannot be decrypted: all members need the same --gossip_key and --gossip_label",
    );
  }
}

function checkLabel(data: Uint8Array, header: Uint8Array): void {
  if (header.length === 0 ? data[0] !== GOSSIP_MESSAGE_TYPE.label : hasAt(data, 0, header, header.length)) {
    return;
  }
  throw new RangeError(
    "the message has another label: all members need the same --gossip_label and --namespace",
  );
}

/**
 * Decompresses the body of a datagram, and splits it into messages. All compressed parts of a datagram share one size
 * budget.
 */
function unwrapDatagram(
  body: Uint8Array,
  { depth, budget }: { depth: number; budget: { bytes: number } },
): GossipMessage[] {
  if (depth > MAX_NESTING) throw new RangeError("the messages are nested too deeply");
  const innerOptions = { depth: depth + 1, budget };
  if (body[0] === GOSSIP_MESSAGE_TYPE.compressed) {
    const decompressedBytes = decompressFields(fieldsOf(body), budget.bytes);
    budget.bytes -= decompressedBytes.length;
    return unwrapDatagram(decompressedBytes, innerOptions);
  }
  if (body[0] !== GOSSIP_MESSAGE_TYPE.compound) return [decodeFromDatagram(body)];
  const messages: GossipMessage[] = [];
  const partCount = body[1] ?? 0;
  for (let index = 0, offset = 2 + 2 * partCount; index < partCount; index++) {
    const part = body.subarray(offset, offset += body[2 + 2 * index]! << 8 | body[3 + 2 * index]!);
    if (offset > body.length) throw new RangeError("a message is incomplete");
    for (const message of unwrapDatagram(part, innerOptions)) messages.push(message);
  }
  return messages;
}

function decompressFields(fields: MsgpackFields, limit: number): Uint8Array {
  if (fields.integer("Algo") !== 0) throw new RangeError("the compression is unknown");
  return decompress(fields.bytes("Buf", MAX_STREAM_BYTES), limit);
}

/** An incremental parser: a generator that yields whenever it needs more bytes. */
type Parser<T> = Generator<undefined, T>;

function* parseMessage(type: number, input: InputBuffer): Parser<GossipMessage> {
  const fields = yield* input.struct();
  if (type === GOSSIP_MESSAGE_TYPE.compressed) {
    const decompressedBytes = decompressFields(fields, MAX_STREAM_BYTES);
    if (decompressedBytes[0] === GOSSIP_MESSAGE_TYPE.compressed) {
      throw new RangeError("the messages are nested too deeply");
    }
    return parseComplete(decompressedBytes);
  }
  if (type === GOSSIP_MESSAGE_TYPE.user) {
    return { type: "user", data: yield* input.bytes(fields.integer("UserMsgLen")) };
  }
  if (type !== GOSSIP_MESSAGE_TYPE.pushPull) return messageOfFields(type, fields);
  const members = [];
  for (let membersLeft = fields.integer("Nodes", MAX_MEMBERS); membersLeft > 0; membersLeft--) {
    members.push(memberStateOf(yield* input.struct()));
  }
  yield* input.bytes(fields.integer("UserStateLen"));
  return { type: "pushPull", join: fields.flag("Join"), members };
}

function parseComplete(data: Uint8Array): GossipMessage {
  const message = parseMessage(data[0]!, new InputBuffer(data.subarray(1))).next().value;
  if (message === undefined) throw new RangeError("a message is incomplete");
  return message;
}

/** A buffer with the bytes of a stream that have arrived so far. */
class InputBuffer {
  #buffer: Uint8Array;
  #length: number;
  #readOffset = 0;

  constructor(data: Uint8Array) {
    this.#buffer = data;
    this.#length = data.length;
  }

  append(chunk: Uint8Array): void {
    const length = checkSize(this.#length + chunk.length);
    if (length > this.#buffer.length) {
      const largerBuffer = new Uint8Array(Math.max(length, 2 * this.#length));
      largerBuffer.set(this.#buffer);
      this.#buffer = largerBuffer;
    }
    this.#buffer.set(chunk, this.#length);
    this.#length = length;
  }

  *bytes(count: number): Parser<Uint8Array> {
    const end = checkSize(this.#readOffset + count);
    while (this.#length < end) yield;
    return this.#buffer.subarray(this.#readOffset, this.#readOffset = end);
  }

  *struct(): Parser<MsgpackFields> {
    let fields;
    while ((fields = readStruct(this.#buffer.subarray(0, this.#length), this.#readOffset)) === undefined) {
      yield;
    }
    this.#readOffset = fields.end;
    return fields;
  }
}

function checkSize(size: number): number {
  if (size > MAX_STREAM_BYTES) throw new RangeError(`the message is larger than ${MAX_STREAM_BYTES} bytes`);
  return size;
}

function uint32(data: Uint8Array, at: number): number {
  return (data[at]! << 24 | data[at + 1]! << 16 | data[at + 2]! << 8 | data[at + 3]!) >>> 0;
}
