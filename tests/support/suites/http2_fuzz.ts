/** Fuzzes HTTP/2. An input is one frame for a connection, or one block for the HPACK decoder. A seed repeats a run. */

import assert from "node:assert/strict";
import { ClientConnection } from "../../../runtime/base/http/http2/client_connection.ts";
import type { Http2Connection } from "../../../runtime/base/http/http2/connection.ts";
import { ConnectionError, ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { sizeOfList } from "../../../runtime/base/http/http2/fields.ts";
import { Flag, Frame, PREFACE } from "../../../runtime/base/http/http2/frames.ts";
import { HpackDecoder, MAX_FIELDS } from "../../../runtime/base/http/http2/hpack.ts";
import { ServerConnection } from "../../../runtime/base/http/http2/server_connection.ts";
import type { HttpStream } from "../../../runtime/base/http/host.ts";
import { block, frame, REQUEST, ScriptedPeer, setting, uint32s } from "../fakes/http2.ts";

/** Small limits, so that short inputs reach them. */
const LIMITS = { maxStreams: 6, window: 100, maxHeaders: 400, maxPartial: 300, maxHeld: 400 };
const MAX_WANTED = 250;
const FRAMES_PER_CONNECTION = 300;
const STATUS = [{ name: ":status", value: "200" }];
const DATA = [0, 1, 5, 20, 50, 55].map((size) => new Uint8Array(size).fill(size >> 3));
const NUMBERS = [1, 2, 7, 30, 30, 100, 100, 16_384, 65_535];
const REQUESTS = [
  Uint8Array.of(0x83, 0x86, 0x84),
  block(REQUEST, true),
  block({ ...REQUEST, "content-length": "20" }),
  // RFC 7541 §C.4.1, with Huffman's code.
  Uint8Array.from(Buffer.from("828684418cf1e3c2e5f23a6ba0ab90f4ff", "hex")),
];
const OTHERS = [Uint8Array.of(0x88), Uint8Array.of(0x3f, 0x40, 0x88), block({ "grpc-status": "0" }, true)];
const BLOCKS = [...REQUESTS, ...OTHERS, Uint8Array.of(0xbe, 0xbf, 0x7e, 1, 0x61)];

/** What the inputs have reached. */
export interface Coverage {
  inputs: number;
  decoded: number;
  streams: number;
  bytesRead: number;
  /** Error codes of GOAWAY and RST_STREAM. */
  readonly codes: Set<number>;
}

/** Runs at least this many inputs, half of each kind. Throws if one causes an unexpected error or breaks a limit. */
export function fuzz(inputs: number, seed: number): Coverage {
  const fuzzer = new Fuzzer(seed);
  const { stackTraceLimit } = Error;
  // Most of the time would go into the stacks of expected errors.
  Error.stackTraceLimit = 0;
  try {
    while (fuzzer.coverage.inputs < inputs / 2) fuzzer.connection();
    fuzzer.blocks(inputs);
  } catch (cause) {
    throw new Error(`Input ${fuzzer.coverage.inputs} of seed ${seed} failed: ${cause}`, { cause });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
  return fuzzer.coverage;
}

class Fuzzer {
  readonly coverage: Coverage = { inputs: 0, decoded: 0, streams: 0, bytesRead: 0, codes: new Set() };
  #state: number;
  #lastId = 1;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e37_79b1) || 1;
  }

  /** Source: Marsaglia, "Xorshift RNGs" (2003). */
  #below(limit: number): number {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return (this.#state >>> 2) % limit;
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#below(values.length)]!;
  }

  #mutate(bytes: Uint8Array): Uint8Array {
    const copy = bytes.slice(0, this.#below(8) === 0 ? this.#below(bytes.length) + 1 : bytes.length);
    do copy[this.#below(copy.length)]! ^= this.#below(2) === 0
      ? 1 << this.#below(8)
      : this.#below(256); while (this.#below(2) === 0);
    return copy;
  }

  blocks(until: number): void {
    let decoder = new HpackDecoder(LIMITS.maxHeaders);
    for (; this.coverage.inputs < until; this.coverage.inputs++) {
      const bytes = this.#mutate(this.#pick(BLOCKS));
      try {
        const fields = decoder.decode(bytes, 0, bytes.length) ?? [];
        assert.ok(
          fields.length <= MAX_FIELDS && sizeOfList(fields) <= LIMITS.maxHeaders,
          "a list exceeds its limit",
        );
        this.coverage.decoded++;
      } catch (error) {
        if (!(error instanceof ConnectionError)) throw error;
        if (this.#below(64) === 0) decoder = new HpackDecoder(LIMITS.maxHeaders);
      }
    }
  }

  connection(): void {
    const peer = new ScriptedPeer();
    const options = { ...peer.options(LIMITS), closed() {} };
    const client = this.#below(3) === 0
      ? new ClientConnection(peer, { ...options, changed() {} })
      : undefined;
    const connection = client ??
      new ServerConnection(peer, { ...options, serve: (stream) => this.#use(stream) });
    if (client === undefined) peer.write(PREFACE);
    peer.write(setting(4, this.#pick(NUMBERS)));
    this.#lastId = -1;
    const rarity = this.#pick([4, 20, 100]);
    for (let n = 0; n < FRAMES_PER_CONNECTION && peer.state === "open"; n++, this.coverage.inputs++) {
      const opens = n === 0 || this.#below(5) === 0;
      if (opens && client?.hasRoom !== false) this.#lastId += 2;
      if (opens && client?.hasRoom) this.#use(client.open(STATUS));
      let bytes = opens
        ? this.#headers(this.#lastId, client === undefined ? REQUESTS : OTHERS)
        : this.#frame();
      if (this.#below(rarity) === 0) bytes = this.#mutate(bytes);
      const cut = this.#below(8) === 0 ? this.#below(bytes.length) : 0;
      if (cut > 0) peer.write(bytes.slice(0, cut));
      peer.write(cut > 0 ? bytes.slice(cut) : bytes);
      checkLimits(connection);
      // After a changed length, further frames would only be the payload of this one.
      if (bytes[1] !== 0) n = FRAMES_PER_CONNECTION;
    }
    for (const [, code] of [...peer.resets, ...peer.goAways]) this.coverage.codes.add(code!);
    peer.events.close("the input has ended");
    const { streams, flow } = connection;
    assert.ok(streams.size === 0 && flow.senders.size === 0, "a closed connection keeps streams");
    assert.ok(flow.unread === 0 && flow.unsent === 0, "a closed connection counts bytes");
  }

  #headers(id: number, blocks: readonly Uint8Array[]): Uint8Array {
    const end = this.#below(4) === 0 ? Flag.END_STREAM : 0;
    const bytes = this.#pick(blocks);
    if (this.#below(16) > 0) return frame(Frame.HEADERS, end | Flag.END_HEADERS, id, bytes);
    const rest = frame(Frame.CONTINUATION, Flag.END_HEADERS, id, bytes.slice(1));
    return Uint8Array.of(...frame(Frame.HEADERS, end, id, bytes.slice(0, 1)), ...rest);
  }

  #frame(): Uint8Array {
    const id = Math.max(1, this.#lastId - 2 * this.#below(1 + this.#below(12)));
    const kind = this.#below(100);
    if (kind < 55) return frame(Frame.DATA, kind < 10 ? Flag.END_STREAM : 0, id, this.#pick(DATA));
    if (kind < 58) return frame(Frame.DATA, Flag.PADDED, id, DATA[3]);
    if (kind < 72) return frame(Frame.WINDOW_UPDATE, 0, kind < 60 ? 0 : id, uint32s(this.#pick(NUMBERS)));
    if (kind < 82) return frame(Frame.RST_STREAM, 0, id, uint32s(this.#below(14)));
    if (kind < 88) return this.#headers(id, OTHERS);
    if (kind < 93) return setting(this.#pick([1, 3, 4, 4, 6]), this.#pick(NUMBERS) - 1);
    if (kind < 98) return frame(Frame.PING, kind & 1, 0, uint32s(0, 0));
    if (kind < 99) return frame(Frame.GOAWAY, 0, 0, uint32s(id, 0));
    return frame(this.#below(12), this.#below(256), id, this.#pick(DATA));
  }

  /** Does something random with a stream at each of its events. */
  #use(stream: HttpStream): void {
    const act = () => {
      const action = this.#below(16);
      if (action < 4) this.coverage.bytesRead += stream.read(this.#below(stream.available + 1)).length;
      else if (action < 7) stream.want(this.#below(MAX_WANTED));
      else if (action < 11) stream.write(this.#pick(DATA), this.#below(4) === 0, DATA[2]);
      else if (action < 12) stream.writeHeaders(STATUS, true);
      else if (action < 13) stream.reset(ErrorCode.CANCEL);
    };
    this.coverage.streams++;
    stream.events = { readable: act, writable: act, aborted: act };
    act();
  }
}

function checkLimits({ streams, flow, isServer }: Http2Connection): void {
  let unread = 0;
  for (const { available, receiveWindow, closed } of streams.values()) {
    assert.ok(!closed && receiveWindow >= 0 && available + receiveWindow <= MAX_WANTED, "a window is wrong");
    unread += available;
  }
  assert.ok(unread === flow.unread && unread <= LIMITS.maxHeld, "the unread bytes are wrong");
  assert.ok(flow.sendWindow >= 0 && flow.unsent >= 0, "the sent bytes are wrong");
  assert.ok(!isServer || streams.size <= LIMITS.maxStreams, "too many streams are open");
}
