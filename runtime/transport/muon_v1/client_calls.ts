/**
 * The calls that this side makes on a connection. A call is sent immediately, waits, or fails.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { wrongNamespace } from "../../base/model/peer_namespace.ts";
import { renewalError } from "../../base/model/renewal.ts";
import type { Clock } from "../../base/system/clock.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import type { CallHandle, ClientStream, Finding, ReplySink, RequestHeader } from "../transport.ts";
import { abortError, exhausted, late, tooLarge, unrun } from "./errors.ts";
import { MAX_NAME, OVERHEAD, type WireOptions } from "./limits.ts";
import { type CallingSession, OpenCall, type Outbound, UnaryCall } from "./client_stream.ts";
import { ProtocolError } from "./reader.ts";
import type { Sender } from "./sender.ts";
import { StreamTable } from "./stream_table.ts";

/** Longest name, in UTF-16 units, that always fits into {@link MAX_NAME} bytes of UTF-8. */
const LONG_NAME = Math.floor(MAX_NAME / 3);

/** The connection, as it is used to make calls. */
export interface OpeningSession extends CallingSession {
  /** The clock. */
  readonly clock: Clock;
  /** Id of this side's first call. */
  readonly first: 1 | 2;
  /** Whether a call is sent immediately if no other call is open. */
  readonly prompt: boolean;
  /** Whether new calls can be made. */
  readonly accepting: boolean;
  /** The error for new calls, if none can be made. */
  readonly refusing: MuonError | undefined;
  /** Call this before a call is made. Returns whether calls start to wait now. */
  doubt(): boolean;
  /** Whether an id belongs to a call that this side made. */
  owns(id: number): boolean;
}

/**
 * The calls of this side. A call gets its id when it is made, and calls are sent in the order of their ids. Calls with
 * a higher id than the last one sent are waiting.
 */
export class Outgoing {
  readonly #calls = new StreamTable<Outbound>();
  readonly #session: OpeningSession;
  readonly #sender: Sender;
  readonly #options: WireOptions;
  /** The waiting calls. Created on first use, because most connections never need it. */
  #waiting: Waiting | undefined;
  #nextId: number;

  constructor(session: OpeningSession) {
    this.#session = session;
    this.#sender = session.sender;
    this.#options = session.options;
    this.#nextId = session.first;
  }

  /** Number of open calls. */
  get size(): number {
    return this.#calls.size;
  }

  /** The open calls. */
  get calls(): readonly Outbound[] {
    return this.#calls.values();
  }

  /** Number of calls that are not sent yet. They count as open, too. */
  get waiting(): number {
    return this.#waiting?.size ?? 0;
  }

  /** Whether a call with one input waits for its response. An open stream may be quiet for hours. */
  get awaitsResponse(): boolean {
    return this.calls.some((call) => call instanceof UnaryCall);
  }

  /** Makes a call with one input. */
  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    if (this.#sender.resting) this.#session.doubt();
    const refusal = this.#refusal(head, body.length);
    if (refusal !== undefined) return new RefusedCall(sink, refusal);
    const call = new UnaryCall(this.#session, this.#takeId(), { head, sink });
    const corked = this.#session.prompt && this.size === 0 && this.#sender.cork();
    try {
      this.#make(call, body);
    } finally {
      if (corked) this.#sender.uncork(true);
    }
    if (head.timeout > 0) {
      const deadline = sink.deadline ?? this.#session.clock.now() + head.timeout;
      if (sink.timed === true) call.at = deadline;
      else this.#session.wheel.set(call, deadline);
    }
    return call;
  }

  /** Makes a call with a stream of inputs. */
  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    if (this.#sender.resting) this.#session.doubt();
    const refusal = signal?.aborted
      ? unrun(abortError(signal.reason), this.#session.where(head))
      : this.#refusal(head, 0);
    const call = new OpenCall(this.#session, refusal === undefined ? this.#takeId() : 0, head);
    call.start(refusal === undefined ? signal : undefined);
    if (refusal !== undefined) {
      call.stop(refusal);
      return call;
    }
    this.#make(call, undefined);
    if (head.timeout > 0) this.#session.wheel.set(call, this.#session.clock.now() + head.timeout);
    return call;
  }

  /**
   * Returns the call with this id; `undefined` if it is over.
   *
   * @throws {ProtocolError} If this side has sent no such call.
   */
  get(id: number): Outbound | undefined {
    if (!this.#session.owns(id) || id > this.#sender.lastCall) {
      throw new ProtocolError(`an answer came to call ${id}, never made`);
    }
    return this.#calls.get(id);
  }

  /** Removes a call that is over. Another one may then be sent. */
  remove(call: Outbound): void {
    this.#calls.delete(call.id);
    if (this.#waiting !== undefined && this.#waiting.size > 0) {
      this.#waiting.remove(call.id);
      this.advance();
    }
  }

  /** Replaces the object of a call. */
  replace(call: Outbound, by: Outbound): void {
    this.#calls.delete(call.id);
    this.#calls.add(by);
  }

  /**
   * Applies the peer's HELLO. More calls may be open from now on.
   *
   * @param more How many bytes the peer's window is larger than assumed before.
   */
  greet(more: number): void {
    const { lastCall, peer } = this.#sender;
    for (const call of this.#calls.values()) {
      if (call.id <= lastCall) call.onCredit(more);
      else if (peer.maxStreams === 0) call.stop(unrun(noCalls(), call.where));
    }
    this.advance({ greeted: false, doubted: false });
  }

  /** Tells the calls that wait for their responses why the connection is silent. */
  report(finding: Finding): void {
    for (const call of this.calls) if (call instanceof UnaryCall) call.strand(finding);
  }

  /** Ends the calls that are not sent yet, so that the client makes them over the next connection. */
  moveUnsent(): void {
    for (const call of this.calls) if (call.id > this.#sender.lastCall) call.stop(renewalError("muon.wire"));
  }

  /**
   * Called when no more calls can be made. Waiting calls, and calls with an id above `lastTaken`, fail: they never run.
   */
  refuse(error: MuonError, lastTaken: number): void {
    const last = Math.min(lastTaken, this.#sender.lastCall);
    for (const call of this.#calls.values()) {
      if (call.id > last) call.stop(unrun(error, call.where));
    }
  }

  /** Ends all calls, because the connection is over. */
  end(error: MuonError): void {
    for (const call of this.#calls.values()) {
      const never = call.id > this.#sender.sentCall || call.unsent;
      call.stop(never ? unrun(error, call.where) : error.at(call.where));
    }
  }

  #takeId(): number {
    const id = this.#nextId;
    this.#nextId += 2;
    return id;
  }

  /** Sends a call, or lets it wait. */
  #make(call: Outbound, body: Uint8Array | undefined): void {
    const { head } = call;
    this.#calls.add(call);
    // If other calls wait, this one waits too, because they count as open. So no call overtakes another.
    const needsHello = !this.#session.greeted && head.namespaces !== undefined;
    if (this.size > this.#sender.peer.maxStreams || this.#session.doubted || needsHello) {
      (this.#waiting ??= new Waiting(this.#sender)).add(call.id, body);
    } else call.dispatch(head, body);
  }

  /**
   * Sends waiting calls, up to the peer's limit of open calls.
   *
   * @param before The state of the connection in which the calls have waited, if it has just changed.
   */
  advance(before?: Pick<CallingSession, "greeted" | "doubted">): void {
    const { maxStreams } = this.#sender.peer;
    const waiting = this.#waiting;
    if (waiting === undefined) return;
    let unfit: { readonly call: Outbound; readonly error: MuonError }[] | undefined;
    // Unfit calls take no room. Otherwise the end of each would find the next one, in a recursion as deep as the queue.
    while (
      waiting.size > 0 && this.size - waiting.size - (unfit?.length ?? 0) < maxStreams &&
      this.#session.accepting && this.#session.greeted &&
      !this.#session.doubted
    ) {
      const { id, input } = waiting.take();
      const call = this.#calls.get(id)!;
      const timed = call.head.timeout > 0;
      const timeout = timed ? call.at - this.#session.clock.now() : 0;
      const error = timed && timeout <= 0 ? call.expired(before) : this.#unfit(call.head, input.length);
      if (error !== undefined) (unfit ??= []).push({ call, error });
      else call.dispatch({ ...call.head, timeout }, input);
    }
    // These fail last: their callers may make new calls immediately, which must not overtake the waiting ones.
    for (const { call, error } of unfit ?? []) call.stop(unrun(error, call.where));
  }

  /** Returns an error if the call cannot be made. Nothing was sent in that case. */
  #refusal(head: RequestHeader, size: number): MuonError | undefined {
    const error = this.#session.refusing ?? this.#unfit(head, size) ?? this.#crowded(size) ?? unfitHead(head);
    return error === undefined ? undefined : unrun(error, this.#session.where(head));
  }

  /** Returns an error if the peer would refuse the call. */
  #unfit(head: RequestHeader, size: number): MuonError | undefined {
    const { peer } = this.#sender;
    if (size > peer.maxMessage) return tooLarge("input", size, peer.maxMessage);
    return wrongNamespace(head.namespaces, peer) ?? this.#sender.refusal(head.metadata);
  }

  /** Returns an error if the call would have to wait and no more calls or bytes may wait. */
  #crowded(size: number): MuonError | undefined {
    const { peer, slice, full, unsent } = this.#sender;
    const limits = this.#options;
    if (this.size < peer.maxStreams) {
      return size > slice && full ? this.#sender.overflow() : undefined;
    }
    if (peer.maxStreams === 0) return noCalls();
    if (this.waiting < limits.queuedCalls && !full) return undefined;
    return exhausted(
      `the peer takes ${peer.maxStreams} calls at a time, and ${this.waiting} wait already, with ` +
        `${unsent} bytes to be sent on the connection (limits queuedCalls ${limits.queuedCalls}, unsent ${limits.unsent})`,
    );
  }
}

/**
 * A queue of calls by id: first come, first sent. Ids grow by two, so the lowest id is always the first call, and a
 * call in the middle can be removed in constant time.
 */
class Waiting {
  readonly #sender: Sender;
  readonly #inputs = new Map<number, Uint8Array>();
  /** No call with a lower id waits. */
  #first = 0;

  /** @param sender Counts the bytes that wait. */
  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** Number of waiting calls. */
  get size(): number {
    return this.#inputs.size;
  }

  /**
   * Adds a call.
   *
   * @param id Must be higher than all ids added before.
   * @param input The input; empty if the input is a stream.
   */
  add(id: number, input: Uint8Array = EMPTY): void {
    if (this.#inputs.size === 0) this.#first = id;
    this.#inputs.set(id, input);
    this.#sender.hold(input.length + OVERHEAD);
  }

  /** Removes and returns the first call. The queue must not be empty. */
  take(): { readonly id: number; readonly input: Uint8Array } {
    const inputs = this.#inputs;
    while (!inputs.has(this.#first)) this.#first += 2;
    const id = this.#first;
    const input = inputs.get(id)!;
    this.remove(id);
    return { id, input };
  }

  /** Removes a call. */
  remove(id: number): void {
    const input = this.#inputs.get(id);
    if (input === undefined) return;
    this.#inputs.delete(id);
    this.#sender.release(input.length + OVERHEAD);
  }
}

/** A call that was not sent. Its sink gets the error after `unary` has returned. */
class RefusedCall implements CallHandle {
  readonly #sink: ReplySink;
  #over = false;

  constructor(sink: ReplySink, error: MuonError) {
    this.#sink = sink;
    Promise.resolve().then(() => this.cancel(error));
  }

  cancel(error: MuonError): void {
    if (this.#over) return;
    this.#over = true;
    this.#sink.fail(error);
  }
}

/** Returns an error if no peer could accept the call. */
function unfitHead(head: RequestHeader): MuonError | undefined {
  if (!(head.timeout >= 0)) return late("the deadline passed before the call was sent");
  const { service, endpoint, contentType } = head;
  const long = service.length > LONG_NAME
    ? service
    : endpoint.length > LONG_NAME
    ? endpoint
    : contentType.length > LONG_NAME
    ? contentType
    : undefined;
  if (long === undefined) return undefined;
  const detail = `a name has ${long.length} characters, more than ${LONG_NAME}: ${long.slice(0, 32)}…`;
  return new MuonError("invalid_argument", detail, { id: "muon.wire" });
}

function noCalls(): MuonError {
  return exhausted("the peer takes no calls (its limit maxStreams is 0)");
}
