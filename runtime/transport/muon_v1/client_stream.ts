/**
 * Calls that this side made: with one input and a sink for the response, or with a stream on at least one side.
 *
 * @module
 */

import { MuonError, type Where, withMetadata } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Holder } from "../../base/util/backlog.ts";
import { type TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import type { CallHandle, ClientStream, Finding, ReplySink, RequestHeader } from "../transport.ts";
import { abortError, late, notRead, tooLarge, unrun } from "./errors.ts";
import { Inbox, type InboxContext } from "./receive_stream.ts";
import { LazyPromise } from "../../base/util/lazy_promise.ts";
import { Outbox } from "./send_stream.ts";
import { ProtocolError } from "./reader.ts";

/** The connection, as the calls of this side use it. */
export interface CallingSession extends InboxContext {
  /** Timers for the deadlines. */
  readonly wheel: TimerWheel;
  /** Whether the peer's HELLO has arrived. */
  readonly greeted: boolean;
  /** Whether new calls wait until the peer sends something. */
  readonly doubted: boolean;
  /** Returns where a call goes, for its errors. */
  where(head: RequestHeader): Where;
  /** Returns the `traceparent` of a call that has none in its metadata. */
  traceparent(id: number): string | undefined;
  /** Called when a call is over. */
  leave(call: Outbound): void;
  /** Replaces the object of a call whose response has begun. */
  replace(call: Outbound, by: Outbound): void;
}

/** A call that this side made. The session calls its `on…` methods when frames arrive. */
export abstract class Outbound extends WheelTimer implements Holder {
  /** Stream id. */
  readonly id: number;
  /** Whether the call is over. */
  over = false;
  /** What the call sends before its input. */
  readonly head: RequestHeader;
  protected readonly session: CallingSession;
  protected outbox: Outbox | undefined;
  protected headed: Metadata | undefined;

  constructor(session: CallingSession, id: number, head: RequestHeader) {
    super();
    this.id = id;
    this.session = session;
    this.head = head;
  }

  /** Where the call goes, for its errors. */
  get where(): Where {
    return this.session.where(this.head);
  }

  /** Its `traceparent`, if its metadata has none. */
  get traceparent(): string | undefined {
    return this.session.traceparent(this.id);
  }

  /**
   * Returns the error for a call whose deadline passed before it was sent.
   *
   * @param state The state of the connection in which the call has waited.
   */
  expired({ greeted, doubted }: Pick<CallingSession, "greeted" | "doubted"> = this.session): MuonError {
    const { sender } = this.session;
    const why = doubted
      ? "nothing has come from the peer for long"
      : greeted
      ? `the peer takes ${sender.peer.maxStreams} calls at a time (its limit maxStreams)`
      : "the peer has not said HELLO";
    return unrun(late(`not sent within ${this.head.timeout} ms: ${why}`), this.where);
  }

  get stalledSince(): number {
    return Infinity;
  }

  shed(): void {
    this.refuse(notRead(this.session.options.held));
  }

  /** Sends the call. If the call has to wait, this happens later. */
  abstract dispatch(head: RequestHeader, body: Uint8Array | undefined): void;
  /** Whether the server cannot have run the call, because it has not received the whole input. */
  abstract readonly unsent: boolean;
  /** A stream message arrived, or a part of one. */
  abstract onData(body: Uint8Array, more: boolean): void;
  /** The single response arrived, or a part of it. */
  abstract onReply(body: Uint8Array, more: boolean, trailer: Metadata): void;
  /** The response stream has ended. */
  abstract onEnd(trailer: Metadata): void;
  /** Ends the call with an error, without telling the peer. Messages that arrived before can still be read. */
  abstract onError(error: MuonError, trailer: Metadata): void;

  /** Metadata arrived before the response. */
  onHeader(metadata: Metadata): void {
    this.headed = metadata;
  }

  /** The peer allows more bytes to be sent. */
  onCredit(bytes: number): void {
    this.outbox?.grow(bytes);
  }

  /** The deadline has passed. */
  fire(): void {
    if (!this.isSent) return this.cancel(this.expired());
    const why = this.unsent ? ": the input was still being sent" : "";
    this.cancel(late(`no answer within ${this.head.timeout} ms${why}`).at(this.where));
  }

  /** Ends the call on both sides. */
  cancel(error: MuonError): void {
    if (this.over) return;
    if (this.isSent) this.session.sender.cancel(this.id, error);
    this.stop(error);
  }

  /** Ends the call on both sides, because a message or metadata cannot be accepted or sent. */
  refuse(error: MuonError): void {
    this.cancel(error.at(this.where));
  }

  /** Ends the call on this side. Messages that were not read yet are dropped. */
  stop(error: MuonError): void {
    this.onError(error, Metadata.EMPTY);
  }

  get isSent(): boolean {
    return this.id <= this.session.sender.lastCall;
  }

  protected finish(error: MuonError): void {
    this.over = true;
    this.outbox?.close(error);
    this.session.leave(this);
  }
}

/** A call with one input. */
export class UnaryCall extends Outbound implements CallHandle {
  readonly #sink: ReplySink;
  #inbox: Inbox | undefined;

  constructor(
    session: CallingSession,
    id: number,
    options: { readonly head: RequestHeader; readonly sink: ReplySink },
  ) {
    super(session, id, options.head);
    this.#sink = options.sink;
  }

  get unsent(): boolean {
    return this.outbox !== undefined && !this.outbox.empty;
  }

  override get traceparent(): string | undefined {
    return this.#sink.trace?.traceparent ?? super.traceparent;
  }

  dispatch(head: RequestHeader, body: Uint8Array): void {
    const { sender } = this.session;
    if (sender.call(this.id, head, body, this.#sink)) return;
    this.outbox = new Outbox(sender, this.id, this);
    this.outbox.input(body);
  }

  /** Tells the sink that the connection is silent. */
  strand(finding: Finding): void {
    if (!this.over) this.#sink.stranded?.(finding, this.id <= this.session.sender.lastCall && !this.unsent);
  }

  /** Nothing to do after the whole input is written. */
  written(): void {}

  onReply(body: Uint8Array, more: boolean, trailer: Metadata): void {
    if (more || this.#inbox !== undefined) {
      const whole = (this.#inbox ??= new Inbox(this.session, this.id)).gather(body, more);
      if (whole === undefined) return;
      if (!(whole instanceof Uint8Array)) return this.refuse(whole);
      body = whole;
      this.#inbox.close();
    }
    if (this.headed !== undefined) this.#sink.header = this.headed;
    this.over = true;
    // The response may arrive before the whole input is sent.
    if (this.outbox !== undefined) this.outbox.close(new MuonError("canceled", "the call is over"));
    this.session.leave(this);
    this.#sink.reply(body, trailer, undefined, this.session.now);
  }

  onData(body: Uint8Array, more: boolean): void {
    this.#upgrade()?.onData(body, more);
  }

  onEnd(trailer: Metadata): void {
    this.#upgrade()?.onEnd(trailer);
  }

  onError(error: MuonError, trailer: Metadata): void {
    if (this.over) return;
    this.#inbox?.close();
    this.finish(error);
    this.#sink.fail(withMetadata(error, { header: this.headed, trailer }));
  }

  /** Replaces this call by an {@link OpenCall}, because the response is a stream. */
  #upgrade(): OpenCall | undefined {
    if (this.#inbox !== undefined) throw new ProtocolError("a stream's item came amid a REPLY");
    const call = new OpenCall(this.session, this.id, this.head);
    call.inherit(this.outbox, this.headed);
    this.over = true;
    this.session.replace(this, call);
    this.#sink.reply(undefined, Metadata.EMPTY, call, this.session.now);
    return call.over ? undefined : call;
  }
}

/** A call with a stream on at least one side. */
export class OpenCall extends Outbound implements ClientStream {
  readonly #inbox: Inbox;
  readonly #header = new LazyPromise<Metadata>();
  readonly #trailer = new LazyPromise<Metadata>();
  readonly #streaming = new LazyPromise<boolean>();
  readonly #started = new LazyPromise<void>();
  #answer: "none" | "items" | "reply" = "none";
  #ended = false;
  #signal: AbortSignal | undefined;

  constructor(session: CallingSession, id: number, head: RequestHeader) {
    super(session, id, head);
    this.#inbox = new Inbox(session, id, this);
  }

  readonly unsent = false;

  get started(): Promise<void> | undefined {
    return this.over || this.id <= this.session.sender.lastCall ? undefined : this.#started.promise;
  }

  get header(): Promise<Metadata> {
    return this.#header.promise;
  }

  get trailer(): Promise<Metadata> {
    return this.#trailer.promise;
  }

  get streaming(): Promise<boolean> {
    return this.#streaming.promise;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#inbox;
  }

  override get stalledSince(): number {
    return this.#inbox.stalledSince;
  }

  /** Prepares the input stream. Messages wait until the call is sent. The signal cancels the call. */
  start(signal: AbortSignal | undefined): void {
    this.outbox = new Outbox(this.session.sender, this.id, this);
    this.outbox.hold();
    this.#signal = signal;
    signal?.addEventListener("abort", this);
  }

  dispatch(head: RequestHeader): void {
    this.session.sender.call(this.id, head, undefined);
    this.outbox!.unhold();
    this.#started.resolve();
  }

  /** Takes over the state of a unary call whose response is a stream. */
  inherit(outbox: Outbox | undefined, header: Metadata | undefined): void {
    this.outbox = outbox;
    this.#ended = true;
    if (header !== undefined) this.onHeader(header);
  }

  /** Called when the caller's signal is aborted. */
  handleEvent(): void {
    this.cancel(abortError(this.#signal!.reason).at(this.where));
  }

  /** Called when the reader leaves the loop. */
  left(): void {
    this.cancel();
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.#ended && !this.over) throw new TypeError("A call's input has ended: nothing more can be sent");
    const { maxMessage } = this.session.sender.peer;
    if (body.length > maxMessage && !this.over) this.refuse(tooLarge("input", body.length, maxMessage));
    return this.outbox!.send(body);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (this.#ended || this.over) return;
    const refusal = this.session.sender.refusal(trailer);
    if (refusal !== undefined) return this.refuse(refusal);
    this.#ended = true;
    this.outbox!.end(trailer);
  }

  override cancel(
    error: MuonError = new MuonError("canceled", "canceled by the caller", {
      id: "muon.wire",
      where: this.where,
    }),
  ): void {
    super.cancel(error);
  }

  /** Nothing to do after all messages are written. */
  written(): void {}

  override onHeader(metadata: Metadata): void {
    super.onHeader(metadata);
    this.#header.resolve(metadata);
  }

  onData(body: Uint8Array, more: boolean): void {
    if (this.#answer === "reply") throw new ProtocolError("a stream's item came amid a REPLY");
    if (this.#answer === "none") this.#begin("items");
    const error = this.#inbox.push(body, more);
    if (error !== undefined) this.refuse(error);
  }

  onReply(body: Uint8Array, more: boolean, trailer: Metadata): void {
    if (this.#answer === "items") throw new ProtocolError("a REPLY came after a stream's items");
    if (this.#answer === "none") this.#begin("reply");
    const error = this.#inbox.push(body, more);
    if (error !== undefined) return this.refuse(error);
    if (!more) this.#finish(trailer);
  }

  onEnd(trailer: Metadata): void {
    if (this.#answer === "reply") throw new ProtocolError("END came amid a REPLY");
    if (this.#answer === "none") this.#begin("items");
    this.#finish(trailer);
  }

  onError(failure: MuonError, trailer: Metadata): void {
    if (this.over) return;
    const error = withMetadata(failure, { header: this.headed, trailer });
    this.#inbox.close(error);
    this.#started.reject(error);
    this.#header.reject(error);
    this.#streaming.reject(error);
    this.#trailer.reject(error);
    this.#leave(error);
  }

  override stop(error: MuonError): void {
    this.#inbox.drop(error);
    super.stop(error);
  }

  #begin(answer: "items" | "reply"): void {
    this.#answer = answer;
    this.session.wheel.cancel(this);
    this.#header.resolve(Metadata.EMPTY);
    this.#streaming.resolve(answer === "items");
  }

  #finish(trailer: Metadata): void {
    this.#inbox.close();
    this.#trailer.resolve(trailer);
    this.#leave(new MuonError("canceled", "the call is over: it was answered", { where: this.where }));
  }

  #leave(error: MuonError): void {
    this.#signal?.removeEventListener("abort", this);
    this.finish(error);
  }
}
