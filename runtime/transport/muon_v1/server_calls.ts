/**
 * The calls that the peer makes on a connection: running and waiting ones.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { CallHandler, RefusedCall } from "../transport.ts";
import { Abandoned } from "./abandoned.ts";
import { unrun } from "./errors.ts";
import type { InboundCall } from "./server_stream.ts";
import type { Holdings } from "./receive_stream.ts";
import type { Sender } from "./sender.ts";
import { StreamTable } from "./stream_table.ts";

/** What {@link Serving} needs of its connection. */
export interface ServingContext {
  /** Counts the responses that wait to be sent. */
  readonly sender: Pick<Sender, "full">;
  /** Counts the inputs that wait for a handler. */
  readonly holdings: Holdings;
}

/**
 * The calls of the peer. A new call waits while too many handlers still run whose calls have ended early, as in Go's
 * HTTP/2 server. It also waits while the caller has not read enough of earlier responses.
 */
export class Serving {
  readonly #calls = new StreamTable<InboundCall>();
  readonly #abandoned: Abandoned;
  readonly #accept: CallHandler;
  readonly #limit: number;
  readonly #connection: ServingContext;
  /** Waiting calls, in order, with the bytes of their inputs. They are grouped by {@link Abandoned.groupOf}. */
  #waiting: Map<string, Map<InboundCall, number>> | undefined;
  #waitingCalls = 0;

  /** @param limit How many calls may be open at the same time. */
  constructor(accept: CallHandler, limit: number, connection: ServingContext) {
    this.#accept = accept;
    this.#limit = limit;
    this.#abandoned = new Abandoned(limit);
    this.#connection = connection;
  }

  /** Number of open calls. */
  get size(): number {
    return this.#calls.size;
  }

  /** The open calls. */
  get calls(): readonly InboundCall[] {
    return this.#calls.values();
  }

  /** Number of handlers that still run although their call has ended early. */
  get abandoned(): number {
    return this.#abandoned.size;
  }

  /** Whether calls wait for a handler. */
  get hasWaiting(): boolean {
    return this.#waitingCalls > 0;
  }

  /** Whether the peer has reached its limit of open calls. */
  get full(): boolean {
    return this.size >= this.#limit;
  }

  /** Passes a call to its handler, now or when another handler may run. The input is complete, or a stream. */
  hand(call: InboundCall): void {
    if (!this.#mustWait(call, this.size - this.#waitingCalls - 1)) return this.#run(call);
    const bytes = call.body?.length ?? 0;
    const refusal = this.#connection.holdings.hold(bytes);
    if (refusal !== undefined) return call.refuse(unrun(refusal));
    const group = this.#abandoned.groupOf(call.head);
    const waiting = this.#waiting ??= new Map<string, Map<InboundCall, number>>();
    waiting.set(group, (waiting.get(group) ?? new Map<InboundCall, number>()).set(call, bytes));
    this.#waitingCalls++;
  }

  /** Reports a call that ended before its handler got it. */
  refused(call: RefusedCall): void {
    this.#accept.refused?.(call);
  }

  /** Returns the call with this id; `undefined` if it is over. */
  get(id: number): InboundCall | undefined {
    return this.#calls.get(id);
  }

  /** Adds a call. */
  add(call: InboundCall): void {
    this.#calls.add(call);
  }

  /** Removes a call that is over. A waiting call may then run. */
  remove(call: InboundCall): void {
    this.#calls.delete(call.id);
    if (this.#waitingCalls > 0) {
      this.#take(call);
      this.advance();
    }
  }

  /** Called when a call has ended early and its handler still runs. */
  abandon(call: InboundCall): void {
    this.#abandoned.add(call.head);
  }

  /** Called when the handler of a call that ended early has finished. */
  settled(call: InboundCall): void {
    this.#abandoned.remove(call.head);
    this.advance();
  }

  /**
   * Called before this side closes the connection. Waiting calls, and calls that respond with a stream, fail with the
   * error. Other callers see that the connection is closed, and retry elsewhere if the call may run twice.
   */
  stop(error: MuonError): void {
    for (const call of this.#takeAll()) call.refuse(unrun(error));
    for (const call of this.#calls.values()) if (call.streaming) call.refuse(error);
  }

  /** Ends all calls, because the connection is over. */
  end(error: MuonError): void {
    this.#takeAll();
    // The callers are gone, so the calls are reported as `canceled`.
    for (const call of this.#calls.values()) call.abort(error, "canceled");
  }

  /** Runs waiting calls, up to the limit. */
  advance(): void {
    if (this.#waitingCalls === 0) return;
    for (const calls of this.#waiting!.values()) {
      for (const call of calls.keys()) {
        if (this.#mustWait(call, this.size - this.#waitingCalls)) break;
        this.#take(call);
        this.#run(call);
      }
    }
  }

  /** @param running Number of other open calls that do not wait. */
  #mustWait(call: InboundCall, running: number): boolean {
    return this.#connection.sender.full || this.#abandoned.blocks(call.head, running);
  }

  #take(call: InboundCall): void {
    const group = this.#abandoned.groupOf(call.head);
    const calls = this.#waiting!.get(group);
    const bytes = calls?.get(call);
    if (calls === undefined || bytes === undefined) return;
    calls.delete(call);
    if (calls.size === 0) this.#waiting!.delete(group);
    this.#waitingCalls--;
    this.#connection.holdings.release(bytes);
  }

  #takeAll(): readonly InboundCall[] {
    const calls = [...this.#waiting?.values() ?? []].flatMap((group) => [...group.keys()]);
    for (const call of calls) this.#take(call);
    return calls;
  }

  #run(call: InboundCall): void {
    call.handed();
    try {
      this.#accept(call);
    } catch (thrown) {
      call.fail(MuonError.from(thrown));
    }
  }
}
