/**
 * The calls that the peer makes on a connection: running and waiting ones.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import type { CallHandler, RefusedCall } from "../transport.ts";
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
 * The calls of the peer. The limit of open calls also limits the running handlers. This includes handlers whose call
 * has ended early: otherwise a peer could start any number of handlers by making and canceling calls in a loop
 * (CVE-2023-44487, "rapid reset"). Above the limit, a new call waits until a handler has finished, as in Go's HTTP/2
 * server. A new call also waits while the caller has not read enough of earlier responses.
 */
export class Serving {
  readonly #calls = new StreamTable<InboundCall>();
  /** Number of handlers that still run although their call has ended early. */
  abandoned = 0;
  readonly #accept: CallHandler;
  readonly #limit: number;
  readonly #connection: ServingContext;
  /** Waiting calls, in order, with the bytes of their inputs. */
  #waiting: Map<InboundCall, number> | undefined;

  /** @param limit How many handlers may run at the same time. */
  constructor(accept: CallHandler, limit: number, connection: ServingContext) {
    this.#accept = accept;
    this.#limit = limit;
    this.#connection = connection;
  }

  /** Number of open calls. */
  get size(): number {
    return this.#calls.size;
  }

  /** Whether the peer has reached its limit of open calls. */
  get full(): boolean {
    return this.size >= this.#limit;
  }

  /** Passes a call to its handler, now or when another handler may run. The input is complete, or a stream. */
  hand(call: InboundCall): void {
    const running = this.size - (this.#waiting?.size ?? 0) + this.abandoned;
    if (running <= this.#limit && !this.#connection.sender.full) return this.#run(call);
    const bytes = call.body?.length ?? 0;
    const refusal = this.#connection.holdings.hold(bytes);
    if (refusal !== undefined) return call.refuse(unrun(refusal));
    (this.#waiting ??= new Map()).set(call, bytes);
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
    if (this.#waiting !== undefined && this.#waiting.size > 0) {
      this.#take(call);
      this.advance();
    }
  }

  /** Called when the handler of a call that ended early has finished. */
  settled(): void {
    this.abandoned--;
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
    const waiting = this.#waiting;
    if (waiting === undefined) return;
    for (const call of waiting.keys()) {
      if (this.size - waiting.size + this.abandoned >= this.#limit || this.#connection.sender.full) return;
      this.#take(call);
      this.#run(call);
    }
  }

  #take(call: InboundCall): void {
    const bytes = this.#waiting!.get(call);
    if (bytes === undefined) return;
    this.#waiting!.delete(call);
    this.#connection.holdings.release(bytes);
  }

  #takeAll(): readonly InboundCall[] {
    const calls = [...this.#waiting?.keys() ?? []];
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
