/**
 * The sending half of a connection. It writes frames, groups them into batches, and sends large bodies in turns, so
 * that small messages need not wait for them.
 *
 * @module
 */

import { errorReason, type MuonError } from "../../base/model/errors.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { TRACE_BYTES, writeTrace } from "../../base/model/trace.ts";
import type { ReplySink, RequestHeader } from "../transport.ts";
import { giveBack } from "../../base/util/message_buffer.ts";
import { tooMuchUnsent } from "./errors.ts";
import {
  ANSWER,
  CALL,
  CANCEL,
  CREDIT,
  DATA,
  END,
  ERROR,
  errorRoom,
  errorTexts,
  GOAWAY,
  HEADER,
  type Hello,
  IDEMPOTENT,
  MORE,
  NOT_RUN,
  PING,
  PONG,
  PROGRESS,
  REASON,
  REPLY,
  statusNumber,
  STREAM,
  TRACED,
  TRAILER,
  writeError,
  writeHello,
} from "./frames.ts";
import { KeysOut, metadataRefusal, metadataRoom, routeRoom, RoutesOut } from "./header_table.ts";
import { FLOOR, type WireOptions } from "./limits.ts";
import { Admission } from "./admission.ts";
import { textRoom, Writer } from "./writer.ts";

/** The socket, as the protocol uses it. */
export interface Wire {
  /** Bytes that the socket has accepted and not sent yet. */
  readonly buffered: number;
  /** Whether the socket no longer needs the bytes it got, so that they can be reused. Read after each `send`. */
  readonly copies: boolean;
  /** Sends a batch. */
  send(batch: Uint8Array): void;
  /** Requests a `flush` at the end of this event-loop turn. */
  wake(): void;
  /** Closes the socket after all batches are sent. */
  end(code: number, reason: string): void;
}

/** A stream with bodies to send, in the queue of the {@link Sender}. */
export interface Sendable {
  /** Whether it is in the queue. */
  queued: boolean;
  /** Whether it can send something now. */
  readonly waiting: boolean;
  /** Writes one frame. Returns the number of body bytes in it. */
  pump(): number;
}

/** Other calls on the connection. */
export interface Traffic {
  /** Whether a large frame delays no other call. */
  readonly free: boolean;
}

/** Most bytes of large bodies that are written in one event-loop turn, to keep the turn short. */
const TURN = 262_144;
/** Longest body, in bytes, that is written even if the socket's buffer is full, so that small calls need not wait. */
const SHORT = 4_096;
/** Shared empty queue, because most connections never have bodies that wait. */
const NONE: Sendable[] = [];
/** Longest reason that is sent in CANCEL or GOAWAY, in UTF-16 units. */
const MAX_REASON = 1_024;

/** Buffer in which a trace is encoded before it goes into a frame. */
const TRACE = new Uint8Array(TRACE_BYTES);

/** Writes the frames of one connection. */
export class Sender {
  /** The peer's HELLO, or defaults until it arrives. */
  peer: Hello;
  /** Whether the socket's buffer is full. Large bodies and streams wait until it is sent. */
  congested = false;
  /** Largest body that is sent in one frame while other calls are open. */
  slice: number = FLOOR;
  /** Bytes that wait for credit, for the socket, or until their call is sent. */
  unsent = 0;
  /** Id of the last call written. */
  lastCall = 0;
  /** Id of the last call passed to the socket. */
  sentCall = 0;
  readonly #wire: Wire;
  readonly #options: WireOptions;
  readonly #traffic: Traffic;
  /** Largest body that is sent in one frame if it delays no other call. */
  #fragment = FLOOR;
  // Created on first use, because a process may have thousands of idle connections.
  #frameWriter: Writer | undefined;
  #routes: RoutesOut | undefined;
  #keys: KeysOut | undefined;
  /** Most bytes of tokens that this side stores at the peer. */
  #tokens = 0;
  #frames = 0;
  #batches = 0;
  /** For each power of two, the number of the last batch whose size it is the next one above. Short ones do not count. */
  #lastOfSize: number[] | undefined;
  #awake = false;
  #corked = false;
  /** Streams with bodies to send. Those before index `#turn` had their turn. */
  #ready: Sendable[] = NONE;
  #turn = 0;
  #admission: Admission | undefined;

  constructor(wire: Wire, options: WireOptions, traffic: Traffic) {
    this.#wire = wire;
    this.#options = options;
    this.#traffic = traffic;
    this.peer = {
      maxMessage: options.maxMessage,
      // One call at a time until HELLO arrives, because the peer refuses calls above its limit.
      maxStreams: 1,
      maxMetadata: FLOOR,
      fragment: FLOOR,
      window: FLOOR,
      routes: 0,
      keys: 0,
      reassembly: 0,
      agent: "",
      node: "",
      features: [],
    };
  }

  /** Whether nothing waits to be sent. */
  get idle(): boolean {
    return this.#written === 0 && this.#turn === this.#ready.length;
  }

  /** Whether nothing was written in this event-loop turn. */
  get resting(): boolean {
    return !this.#awake && !this.#corked;
  }

  /** Whether so many bytes wait that no more can be added (limit `unsent`). */
  get full(): boolean {
    return this.unsent >= this.#options.unsent;
  }

  /** Returns a bound for the bytes of each batch that was sent after so many others; 0 if they are all short. */
  largestAfter(batches: number): number {
    const power = this.#lastOfSize?.findLastIndex((last) => last > batches) ?? -1;
    return power < 0 ? 0 : 2 ** power;
  }

  /** Returns the error for data above that limit. */
  overflow(): MuonError {
    return tooMuchUnsent(this.unsent, this.#options.unsent);
  }

  /** Adds to the bytes that wait. */
  hold(bytes: number): void {
    this.unsent += bytes;
  }

  /** Subtracts from the bytes that wait. */
  release(bytes: number): void {
    this.unsent -= bytes;
  }

  /** Applies the limits of the peer's HELLO. */
  greet(hello: Hello): void {
    this.peer = hello;
    this.#tokens = Math.min(hello.tokens ?? 0, this.#options.tokens ?? 0);
    this.#fragment = Math.min(hello.fragment, this.#options.fragment);
    this.slice = Math.min(this.#fragment, this.#options.slice);
    this.#admission?.open(hello.reassembly);
  }

  /** Decides when messages that are sent in parts may start. */
  get admission(): Admission {
    if (this.#admission === undefined) {
      this.#admission = new Admission();
      if (this.peer.reassembly > 0) this.#admission.open(this.peer.reassembly);
    }
    return this.#admission;
  }

  /** Whether an input or output is written immediately, in one frame. Otherwise it waits for its turn. */
  direct(length: number): boolean {
    return length <= SHORT || (!this.congested && this.portion(length) === length);
  }

  /** Returns how many bytes of a body go into its next frame. */
  portion(length: number): number {
    if (length <= this.slice) return length;
    return Math.min(length, this.#traffic.free ? this.#fragment : this.slice);
  }

  /** Returns an error if the peer would refuse the metadata. */
  refusal(metadata: Metadata): MuonError | undefined {
    return metadataRefusal(metadata, this.peer.maxMetadata);
  }

  /** Writes HELLO. */
  hello(hello: Hello, trace: Uint8Array | undefined): void {
    writeHello(this.#writer, hello, trace);
    this.#sent();
  }

  /**
   * Writes CALL.
   *
   * @param body The whole input; `undefined` if the input is a stream.
   * @param sink May know the trace.
   * @returns Whether the input was written. If not, it must be sent in parts.
   */
  call(
    id: number,
    head: RequestHeader,
    body: Uint8Array | undefined,
    sink?: Pick<ReplySink, "trace">,
  ): boolean {
    const writer = this.#writer;
    const whole = body !== undefined && this.direct(body.length);
    const length = whole ? body.length : 0;
    this.lastCall = id;
    let kind = head.idempotent ? CALL | IDEMPOTENT : CALL;
    if (body === undefined) kind |= STREAM;
    else if (!whole) kind |= MORE;
    const { metadata } = head;
    const trace = sink?.trace;
    if (trace !== undefined) kind |= TRACED;
    const room = 8 + TRACE_BYTES + routeRoom(head) + metadataRoom(metadata);
    const frame = writer.begin(kind, id, room + length);
    (this.#routes ??= new RoutesOut()).write(writer, head, this.peer.routes);
    writer.varint(Math.ceil(head.timeout));
    if (trace !== undefined) {
      writeTrace(trace, TRACE);
      writer.raw(TRACE);
    }
    this.#write(metadata);
    if (whole) writer.raw(body);
    writer.finish(frame);
    this.#sent();
    if (whole) giveBack(body);
    return whole;
  }

  /**
   * Writes DATA. A batch of stream messages is sent when it has enough bytes, no matter how many frames it has: a
   * single message is less urgent than a response.
   */
  data(id: number, body: Uint8Array, more: boolean): void {
    const writer = this.#writer;
    const frame = writer.begin(more ? DATA | MORE : DATA, id, body.length);
    writer.raw(body);
    writer.finish(frame);
    if (writer.size >= this.#options.batchBytes) this.#cut();
    else this.#wake();
  }

  /** Writes REPLY, or its last part, with the trailer. */
  reply(id: number, body: Uint8Array, trailer: Metadata): void {
    const writer = this.#writer;
    const trailing = trailer.size > 0;
    const room = trailing ? metadataRoom(trailer) : 0;
    const frame = writer.begin(trailing ? REPLY | TRAILER : REPLY, id, room + body.length);
    if (trailing) this.#write(trailer);
    writer.raw(body);
    writer.finish(frame);
    this.#sent();
    giveBack(body);
  }

  /** Writes a part of a REPLY, but not the last one. */
  replyPart(id: number, body: Uint8Array): void {
    const frame = this.#writer.begin(REPLY | MORE, id, body.length);
    this.#writer.raw(body);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Writes HEADER. */
  header(id: number, metadata: Metadata): void {
    this.#metadata(HEADER, id, metadata);
  }

  /** Writes END. */
  end(id: number, trailer: Metadata): void {
    this.#metadata(END, id, trailer);
  }

  /** Writes ERROR. */
  error(id: number, error: MuonError, trailer: Metadata): void {
    const writer = this.#writer;
    const texts = errorTexts(error, this.slice);
    const reason = errorReason(error);
    const kind = ERROR | (error.notProcessed ? NOT_RUN : 0) | (reason === undefined ? 0 : REASON);
    const frame = writer.begin(kind, id, errorRoom(texts) + metadataRoom(trailer) + textRoom(reason ?? ""));
    writeError(writer, error, texts);
    this.#write(trailer);
    if (reason !== undefined) writer.text(reason);
    writer.finish(frame);
    this.#sent();
  }

  /** Writes CANCEL. */
  cancel(id: number, error: MuonError): void {
    const reason = error.detail.slice(0, MAX_REASON);
    const frame = this.#writer.begin(CANCEL, id, 1 + textRoom(reason));
    this.#writer.byte(statusNumber(error.status));
    this.#writer.text(reason);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Writes CREDIT. */
  credit(id: number, bytes: number): void {
    const frame = this.#writer.begin(CREDIT, id, 8);
    this.#writer.varint(bytes);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Writes PING or PONG. */
  ping(payload: Uint8Array, answer: boolean): void {
    const frame = this.#writer.begin(answer ? PONG : PING, 0, payload.length);
    this.#writer.raw(payload);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Writes PROGRESS, with the first 8 bytes of the trace ids of the connection in question. */
  askProgress(trace: Uint8Array): void {
    const frame = this.#writer.begin(PROGRESS, 0, trace.length);
    this.#writer.raw(trace);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Writes the answer to PROGRESS. */
  answerProgress(messages: number): void {
    const frame = this.#writer.begin(PROGRESS | ANSWER, 0, 8);
    this.#writer.varint(messages);
    this.#writer.finish(frame);
    this.#sent();
  }

  /**
   * Writes GOAWAY.
   *
   * @param last Id of the last call accepted.
   * @param status A status number, or 0 for an orderly shutdown.
   */
  goaway(last: number, status: number, reason: string): void {
    const text = reason.slice(0, MAX_REASON);
    const frame = this.#writer.begin(GOAWAY, 0, 16 + textRoom(text));
    this.#writer.varint(last);
    this.#writer.byte(status);
    this.#writer.text(text);
    this.#writer.finish(frame);
    this.#sent();
  }

  /** Frees memory that is no longer used. Call it from time to time. */
  trim(): void {
    this.#frameWriter?.trim();
  }

  /** Adds a stream with bodies to send to the queue. The stream must not be in the queue already. */
  ready(stream: Sendable): void {
    if (this.#ready === NONE) this.#ready = [];
    this.#ready.push(stream);
    this.#wake();
  }

  /** Sends the written frames, and the bodies whose turn it is. Called at the end of an event-loop turn. */
  flush(): void {
    this.#awake = false;
    this.#pump();
    if (this.#written > 0) this.#cut();
  }

  /**
   * Delays sending until {@link Sender.uncork}. Returns `false`, and changes nothing, if frames already wait for that
   * or for the end of the event-loop turn.
   */
  cork(): boolean {
    if (this.#awake || this.#corked) return false;
    return this.#corked = true;
  }

  /**
   * Sends what was written since {@link Sender.cork} returned `true`.
   *
   * @param now Whether to send immediately. Otherwise it is sent at the end of the event-loop turn.
   */
  uncork(now: boolean): void {
    this.#corked = false;
    if (!this.#awake) return;
    if (now) this.flush();
    else this.#wire.wake();
  }

  /** Called when the socket has sent its buffered data. */
  drained(): void {
    if (!this.congested) return;
    this.congested = false;
    this.flush();
  }

  get #writer(): Writer {
    return this.#frameWriter ??= new Writer();
  }

  /** Bytes written and not sent yet. */
  get #written(): number {
    return this.#frameWriter === undefined ? 0 : this.#frameWriter.size;
  }

  #metadata(kind: number, id: number, metadata: Metadata): void {
    const frame = this.#writer.begin(kind, id, metadataRoom(metadata));
    this.#write(metadata);
    this.#writer.finish(frame);
    this.#sent();
  }

  #write(metadata: Metadata): void {
    if (metadata.size === 0) this.#writer.byte(0);
    else (this.#keys ??= new KeysOut()).write(this.#writer, metadata, this.peer.keys, this.#tokens);
  }

  #sent(): void {
    const { batchFrames, batchBytes } = this.#options;
    if (++this.#frames >= batchFrames || this.#written >= batchBytes) this.#cut();
    else this.#wake();
  }

  #wake(): void {
    if (this.#awake) return;
    this.#awake = true;
    if (!this.#corked) this.#wire.wake();
  }

  #cut(): void {
    const writer = this.#writer;
    this.#send(writer.take());
    if (this.#wire.copies) writer.reuse();
  }

  #send(batch: Uint8Array): void {
    this.#frames = 0;
    this.sentCall = this.lastCall;
    this.#batches++;
    if (batch.length > SHORT) (this.#lastOfSize ??= [])[32 - Math.clz32(batch.length)] = this.#batches;
    const wire = this.#wire;
    wire.send(batch);
    if (wire.buffered >= this.#options.highWater) this.congested = true;
  }

  #pump(): void {
    if (this.#ready.length === 0) return;
    if (this.#wire.buffered >= this.#options.highWater) this.congested = true;
    let left = TURN;
    while (this.#turn < this.#ready.length && !this.congested) {
      if (left <= 0) return this.#wake();
      const stream = this.#ready[this.#turn++]!;
      left -= stream.pump();
      if (stream.waiting) this.#ready.push(stream);
      else stream.queued = false;
      if (this.#turn >= 64 && this.#turn * 2 >= this.#ready.length) {
        this.#ready = this.#ready.slice(this.#turn);
        this.#turn = 0;
      }
    }
    if (this.#turn === this.#ready.length && this.#turn > 0) {
      this.#ready = NONE;
      this.#turn = 0;
    }
  }
}
