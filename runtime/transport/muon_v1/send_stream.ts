/**
 * The sending half of a stream: its credit, and the messages that wait to be sent.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { giveBack } from "../../base/util/message_buffer.ts";
import { LazyPromise, rejected } from "../../base/util/lazy_promise.ts";
import { OVERHEAD } from "./limits.ts";
import type { Large } from "./admission.ts";
import type { Sendable, Sender } from "./sender.ts";

/** Something that waits to be sent, in order. Only an `item`, which is a stream message, needs credit. */
type Chunk =
  | { readonly kind: "item" | "input"; readonly body: Uint8Array }
  | { readonly kind: "reply"; readonly body: Uint8Array; readonly trailer: Metadata }
  | { readonly kind: "end"; readonly trailer: Metadata }
  | { readonly kind: "error"; readonly error: MuonError; readonly trailer: Metadata };

/** The call that an {@link Outbox} belongs to. */
export interface OutboxOwner {
  /** Called when everything that waited is written. */
  written(): void;
  /** Ends the call on both sides. */
  refuse(error: MuonError): void;
}

/** The sending half of a stream. */
export class Outbox implements Large, Sendable {
  /** Whether the stream is in the sender's queue. The sender resets it. */
  queued = false;
  readonly #sender: Sender;
  readonly #id: number;
  readonly #owner: OutboxOwner;
  #credit: number;
  #chunks: Chunk[] = [];
  /** Bytes already sent of the first chunk's body. */
  #at = 0;
  /**
   * Size of the first chunk, if it is sent in parts and has asked the {@link Admission} whether it may start; otherwise
   * 0.
   */
  #large = 0;
  /** Whether that chunk must still wait. */
  #barred = false;
  #room: LazyPromise<void> | undefined;
  #error: MuonError | undefined;
  /** Whether everything waits because the call itself is not sent yet. */
  #held = false;
  /** Bytes that the chunks add to the sender's `unsent`. */
  #bytes = 0;

  constructor(sender: Sender, id: number, owner: OutboxOwner) {
    this.#sender = sender;
    this.#id = id;
    this.#owner = owner;
    this.#credit = sender.peer.window;
  }

  /** Whether nothing waits. */
  get empty(): boolean {
    return this.#chunks.length === 0;
  }

  /** Whether something can be sent now. */
  get waiting(): boolean {
    const first = this.#chunks[0];
    if (first === undefined || this.#held || this.#barred) return false;
    return first.kind !== "item" || this.#credit > 0 || this.#at > 0;
  }

  /** Makes all messages wait until the call itself is sent. */
  hold(): void {
    this.#held = true;
  }

  /** Called when the call is sent. The waiting messages may follow. */
  unhold(): void {
    this.#held = false;
    this.#credit = this.#sender.peer.window;
    this.#ready();
  }

  /** Sends a stream message. The result is that of {@link ClientStream.send}. */
  send(body: Uint8Array): Promise<void> | undefined {
    if (this.#error !== undefined) return rejected(this.#error);
    const sender = this.#sender;
    if (
      this.#chunks.length > 0 || this.#credit <= 0 || sender.congested || this.#held ||
      sender.portion(body.length) < body.length
    ) {
      if (sender.full) {
        this.#owner.refuse(sender.overflow());
        return rejected(this.#error);
      }
      this.#push({ kind: "item", body });
    } else {
      sender.data(this.#id, body, false);
      this.#credit -= body.length + OVERHEAD;
      if (this.#credit > 0) return undefined;
    }
    return (this.#room ??= new LazyPromise()).promise;
  }

  /** Sends the single input. */
  input(body: Uint8Array): void {
    this.#push({ kind: "input", body });
  }

  /** Sends the single response. */
  reply(body: Uint8Array, trailer: Metadata): void {
    this.#push({ kind: "reply", body, trailer });
  }

  /** Ends the stream after the waiting messages. */
  end(trailer: Metadata): void {
    this.#push({ kind: "end", trailer });
  }

  /** Sends an error after the waiting messages. */
  fail(error: MuonError, trailer: Metadata): void {
    this.#push({ kind: "error", error, trailer });
  }

  /** Adds credit from the peer. */
  grow(bytes: number): void {
    this.#credit += bytes;
    if (this.#chunks.length > 0) this.#ready();
    else this.#open();
  }

  /** Drops the waiting messages, because the call is over. */
  close(error: MuonError): void {
    this.#error ??= error;
    this.#chunks = [];
    this.#sender.release(this.#bytes);
    this.#bytes = 0;
    this.#admit();
    this.#room?.reject(this.#error);
    this.#room = undefined;
  }

  /** Writes one frame. Returns the number of body bytes in it. */
  pump(): number {
    if (!this.waiting) return 0;
    const chunk = this.#chunks[0]!;
    const sender = this.#sender;
    let written = 0;
    if (chunk.kind === "end") {
      sender.end(this.#id, chunk.trailer);
      this.#shift(0);
    } else if (chunk.kind === "error") {
      sender.error(this.#id, chunk.error, chunk.trailer);
      this.#shift(0);
    } else {
      const { body } = chunk;
      const from = this.#at;
      written = sender.portion(body.length - from);
      const more = from + written < body.length;
      if (from === 0 && more && !this.#begins(body.length)) return 0;
      if (from === 0 && chunk.kind === "item") this.#credit -= body.length + OVERHEAD;
      const part = body.subarray(from, from + written);
      this.#at = more ? from + written : 0;
      if (!more) this.#shift(body.length);
      if (chunk.kind !== "reply") sender.data(this.#id, part, more);
      else if (more) sender.replyPart(this.#id, part);
      else sender.reply(this.#id, part, chunk.trailer);
      if (!more) {
        this.#admit();
        if (chunk.kind !== "item") giveBack(body);
      }
    }
    if (this.#chunks.length === 0) {
      this.#open();
      this.#owner.written();
    }
    return written;
  }

  /** Called when the receiver has room for the large message that waits. */
  admitted(): void {
    this.#barred = false;
    this.#ready();
  }

  /** Whether a message that is sent in parts may start. */
  #begins(length: number): boolean {
    if (this.#large > 0) return true;
    this.#large = length;
    this.#barred = !this.#sender.admission.enter(this, length);
    return !this.#barred;
  }

  /** Called when the large message is sent or dropped. Others may then start. */
  #admit(): void {
    if (this.#large === 0) return;
    const length = this.#large;
    this.#large = 0;
    this.#barred = false;
    this.#sender.admission.leave(this, length, this.#error?.status === "deadline_exceeded");
  }

  #push(chunk: Chunk): void {
    if (this.#error !== undefined) return;
    this.#chunks.push(chunk);
    const bytes = OVERHEAD + ("body" in chunk ? chunk.body.length : 0);
    this.#bytes += bytes;
    this.#sender.hold(bytes);
    this.#ready();
  }

  #shift(length: number): void {
    this.#chunks.shift();
    this.#bytes -= length + OVERHEAD;
    this.#sender.release(length + OVERHEAD);
  }

  #ready(): void {
    if (this.queued || !this.waiting) return;
    this.queued = true;
    this.#sender.ready(this);
  }

  #open(): void {
    if (this.#credit <= 0 || this.#chunks.length > 0) return;
    this.#room?.resolve();
    this.#room = undefined;
  }
}
