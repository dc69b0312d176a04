/**
 * Calls that the peer made.
 *
 * @module
 */

import type { PackingLimits } from "../../codec/codec.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Peer } from "../../base/http/host.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { copyTrace, readTrace, TRACE_BYTES, TRACEPARENT, writeCallTrace } from "../../base/model/trace.ts";
import type { Holder } from "../../base/util/backlog.ts";
import { type TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import type { CallWatcher, IncomingCall, RefusedCall, RequestHeader } from "../transport.ts";
import { notRead, tooLarge, unrun } from "./errors.ts";
import { packingOfCall } from "./packing.ts";
import { Inbox, type InboxContext } from "./receive_stream.ts";
import { rejected } from "../../base/util/lazy_promise.ts";
import { Outbox } from "./send_stream.ts";
import { ProtocolError } from "./reader.ts";

const GONE = "the call is over";

/** The connection, as the calls of the peer use it. */
export interface ServingSession extends InboxContext {
  /** The other side of the connection. */
  readonly peer: Peer;
  /** Timers for the deadlines. */
  readonly wheel: TimerWheel;
  /** Seed of the traces of the connection's calls, for `callTraceparent`; empty until it is known. */
  readonly trace: string;
  /** Whether calls of the peer wait for a handler. */
  readonly holdsCallsBack: boolean;
  /** Returns the `traceparent` of a call that has none in its metadata. */
  traceparent(id: number): string | undefined;
  /** Passes a call to its handler. */
  accept(call: InboundCall): void;
  /** Reports a call that ended before its handler got it. */
  refused(call: Omit<RefusedCall, "peer" | "error">, error: MuonError): void;
  /** Called when a call has ended early and its handler still runs. */
  abandon(call: InboundCall): void;
  /** Called when such a handler has finished. */
  settled(call: InboundCall): void;
  /** Called when a call is over. */
  leave(call: InboundCall): void;
}

/** A call that the peer made. */
export class InboundCall extends WheelTimer implements IncomingCall, Holder {
  /** Stream id. */
  readonly id: number;
  readonly head: RequestHeader;
  readonly arrived: number;
  watcher: CallWatcher | undefined = undefined;
  deadline: number | undefined;
  body: Uint8Array | undefined;
  /** The message that contains the trace, and the position of the trace in it. */
  #message: Uint8Array | undefined = undefined;
  #traceAt = 0;
  /** That trace as text, once it was read. */
  #sentTrace: string | undefined = undefined;
  readonly #session: ServingSession;
  #over = false;
  /** The error, if the call ended early. */
  #aborted: MuonError | undefined;
  #controller: AbortController | undefined;
  #inbox: Inbox | undefined;
  #outbox: Outbox | undefined;
  #answering = false;
  /** Whether the handler has the call. `for nobody`: the call ended early and the handler still runs. */
  #handled: "not yet" | "by its handler" | "for nobody" = "not yet";
  /** Whether DATA may arrive: for a stream, or for the rest of a single input. */
  #input: "stream" | "gathering" | "closed";

  /**
   * @param options `body`: the whole input, if it has arrived. `more`: whether parts of a single input are still to
   * come.
   */
  constructor(
    session: ServingSession,
    id: number,
    options: { head: RequestHeader; arrived: number; body: Uint8Array | undefined; more: boolean },
  ) {
    super();
    this.id = id;
    this.#session = session;
    const { head, arrived } = options;
    this.head = head;
    this.arrived = arrived;
    this.deadline = head.timeout > 0 ? arrived + head.timeout : undefined;
    this.body = options.body;
    this.#input = options.more ? "gathering" : options.body === undefined ? "stream" : "closed";
  }

  get peer(): Peer {
    return this.#session.peer;
  }

  /** For the queue of the server: a call that is over takes a place of its connection until it is settled. */
  get isInTheWay(): boolean {
    return this.#session.holdsCallsBack;
  }

  get packing(): PackingLimits | undefined {
    return packingOfCall(this.#session, this.head.contentType);
  }

  get traceparent(): string | undefined {
    if (this.#message !== undefined) this.#sentTrace ??= readTrace(this.#message, this.#traceAt);
    return this.#sentTrace ?? this.#session.traceparent(this.id);
  }

  get sampled(): boolean {
    return this.#message !== undefined && (this.#message[this.#traceAt + TRACE_BYTES - 1]! & 1) === 1;
  }

  /** Sets the position of the trace in the message that contains the call. */
  traced(message: Uint8Array, at: number): void {
    this.#message = message;
    this.#traceAt = at;
  }

  writeTrace(into: Uint8Array): boolean {
    if (this.#message !== undefined) return copyTrace(this.#message, this.#traceAt, into);
    const { trace } = this.#session;
    if (trace === "") return false;
    writeCallTrace(trace, this.id, into);
    return true;
  }

  get over(): boolean {
    return this.#over;
  }

  /** Whether the response is a stream that has begun and not ended. */
  get streaming(): boolean {
    return this.#answering;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#reading();
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#aborted !== undefined) this.#controller.abort(this.#aborted);
    return this.#controller.signal;
  }

  get stalledSince(): number {
    return this.#inbox?.stalledSince ?? Infinity;
  }

  shed(): void {
    if (!this.#over) this.refuse(notRead(this.#session.options.held));
  }

  /** Sends metadata before the response. Does nothing after the response has begun. */
  header(metadata: Metadata): void {
    if (this.#over || this.#answering || this.#refused(metadata)) return;
    this.#session.sender.header(this.id, metadata);
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return this.#settled();
    if (this.#answering) {
      throw new TypeError("A call that was answered with send() is ended with end() or fail()");
    }
    const { sender } = this.#session;
    if (body.length > sender.peer.maxMessage) {
      return this.#unanswerable(tooLarge("output", body.length, sender.peer.maxMessage));
    }
    if (trailer.size > 0 && this.#refused(trailer)) return;
    if (sender.direct(body.length)) {
      sender.reply(this.id, body, trailer);
      this.#finish();
    } else if (sender.full) {
      this.#unanswerable(sender.overflow());
    } else {
      this.#sending().reply(body, trailer);
      this.#closing();
    }
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.#over) return rejected(this.#aborted ?? new MuonError("canceled", GONE, { id: "muon.wire" }));
    if (!this.#answering) {
      this.#answering = true;
      // The deadline applies only until the first message of the response. The same is true for calls that the handler
      // makes.
      this.deadline = undefined;
      this.#session.wheel.cancel(this);
    }
    const { maxMessage } = this.#session.sender.peer;
    if (body.length > maxMessage) {
      const error = tooLarge("output", body.length, maxMessage);
      this.fail(error);
      return rejected(error);
    }
    return this.#sending().send(body);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return this.#settled();
    if (this.#refused(trailer)) return;
    if (this.#outbox === undefined || this.#outbox.empty) {
      this.#session.sender.end(this.id, trailer);
      this.#finish();
    } else {
      this.#outbox.end(trailer);
      this.#closing();
    }
  }

  fail(error: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return this.#settled();
    const { sender } = this.#session;
    // Send the error even if the peer would refuse the trailer.
    if (sender.refusal(trailer) !== undefined) trailer = Metadata.EMPTY;
    if (this.#outbox === undefined || this.#outbox.empty) {
      sender.error(this.id, error, trailer);
      this.#finish();
    } else {
      this.#outbox.fail(error, trailer);
      this.#closing();
    }
  }

  /** A message arrived, or a part of one. */
  onData(body: Uint8Array, more: boolean): void {
    if (this.#over) return;
    if (this.#input === "closed") {
      throw new ProtocolError(`DATA came on call ${this.id} behind its whole input`);
    }
    if (this.#input === "stream") {
      const error = this.#reading().push(body, more);
      if (error !== undefined) this.refuse(error);
      return;
    }
    const whole = (this.#inbox ??= new Inbox(this.#session, this.id)).gather(body, more);
    if (whole === undefined) return;
    if (!(whole instanceof Uint8Array)) return this.refuse(unrun(whole));
    this.#inbox.close();
    this.#inbox = undefined;
    this.#input = "closed";
    this.body = whole;
    this.#session.accept(this);
  }

  /** The input stream has ended. */
  onEnd(): void {
    if (this.#over) return;
    if (this.#input !== "stream") {
      throw new ProtocolError(`END came on call ${this.id} behind its whole input`);
    }
    this.#input = "closed";
    this.#reading().close();
  }

  /** The peer allows more bytes to be sent. */
  onCredit(bytes: number): void {
    this.#outbox?.grow(bytes);
  }

  /** Called when the handler gets the call. */
  handed(): void {
    this.#handled = "by its handler";
  }

  /**
   * Ends the call early.
   *
   * @param status The status that is reported. @default {the status of the error}
   */
  abort(error: MuonError, status = error.status): void {
    this.#aborted ??= error;
    if (!this.#over) {
      if (this.#handled === "not yet") {
        const { service, endpoint, metadata } = this.head;
        const traceparent = metadata.get(TRACEPARENT) ?? this.traceparent;
        this.#session.refused({ service, endpoint, traceparent }, error);
      } else this.watcher?.ended(status, error.detail);
    }
    if (!this.#over && this.#handled === "by its handler") {
      this.#handled = "for nobody";
      this.#session.abandon(this);
    }
    this.#over = true;
    this.#outbox?.close(error);
    this.#inbox?.drop(error);
    this.#session.leave(this);
    this.#controller?.abort(this.#aborted);
  }

  /** The deadline has passed. The caller has stopped waiting, or will soon. */
  fire(): void {
    const error = new MuonError("deadline_exceeded", `not answered within ${this.head.timeout} ms`, {
      id: "muon.wire",
      notProcessed: this.#handled === "not yet",
    });
    this.#session.sender.error(this.id, error, Metadata.EMPTY);
    this.abort(error);
  }

  /** All messages are written. If the response is complete, the call is over. */
  written(): void {
    if (this.#over) this.#session.leave(this);
  }

  /**
   * Ends the call on both sides, because something received cannot be accepted. Messages that wait to be sent are
   * dropped.
   */
  refuse(error: MuonError): void {
    this.#session.sender.error(this.id, error, Metadata.EMPTY);
    this.abort(error);
  }

  /** Called when the handler finishes after the call has ended. */
  #settled(): void {
    if (this.#handled !== "for nobody") return;
    this.#handled = "by its handler";
    this.#session.settled(this);
  }

  #refused(metadata: Metadata): boolean {
    const refusal = this.#session.sender.refusal(metadata);
    if (refusal === undefined) return false;
    this.#unanswerable(refusal);
    return true;
  }

  /** Sends an error to the caller, because the response cannot be sent. */
  #unanswerable(error: MuonError): void {
    this.watcher?.ended(error.status, error.detail);
    this.fail(error);
  }

  #reading(): Inbox {
    if (this.#inbox === undefined) {
      this.#inbox = new Inbox(this.#session, this.id);
      if (this.body !== undefined) this.#inbox.push(this.body, false);
      if (this.#over) this.#inbox.close(this.#aborted);
      else if (this.#input === "closed") this.#inbox.close();
    }
    return this.#inbox;
  }

  #sending(): Outbox {
    return this.#outbox ??= new Outbox(this.#session.sender, this.id, this);
  }

  /** The response is complete and waits to be sent. */
  #closing(): void {
    this.#over = true;
    this.#session.wheel.cancel(this);
    this.#inbox?.close();
  }

  #finish(): void {
    this.#over = true;
    if (this.#inbox !== undefined) this.#inbox.close();
    this.#session.leave(this);
  }
}
