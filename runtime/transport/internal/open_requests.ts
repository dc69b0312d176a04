/**
 * Counts the open requests of transports that make one request for each call: for each connection, which closes after
 * its last request, and for each `fetch`. On Node and Bun, `fetch` queues further requests once 256 are open, so the
 * calls of one method could block all others.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import { untilAborted } from "../../base/util/async.ts";
import { LazyPromise } from "../../base/util/lazy_promise.ts";
import type { ExtraDial } from "../transport.ts";

/**
 * Maximum number of concurrent requests that a transport makes with the shared `fetch`. The remaining capacity is left
 * to registries, brokers and the program.
 */
export const SHARED_REQUESTS = 192;
/**
 * Maximum number of TCP connections of a separate `fetch`, which a client creates for a node when the shared `fetch` is
 * full. It is low for unary calls, so that a burst does not flood the server, and high for streams, because each stream
 * needs its own TCP connection.
 */
export const EXTRA_SOCKETS: { readonly forCalls: number; readonly forStreams: number } = {
  forCalls: 256,
  forStreams: 4_096,
};

/** Counts the open requests of one `fetch`, to measure how much of its capacity is used. */
export class RequestRoom {
  /** Number of open requests. Each connection that uses this `fetch` adds and subtracts its own requests. */
  open = 0;
  readonly #capacity: number;

  /** @param capacity Number of open requests at which the client should switch to another `fetch`; `Infinity` for never. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** The used fraction of the capacity. All connections that use this `fetch` report it as their `load`. */
  get load(): number {
    return this.open / this.#capacity;
  }
}

/** Returns the request counter for an extra connection, and the number of TCP connections that its `fetch` may open. */
export function extraRoom({ streams }: ExtraDial): { readonly room: RequestRoom; readonly sockets: number } {
  return streams
    ? { room: new RequestRoom(EXTRA_SOCKETS.forStreams), sockets: EXTRA_SOCKETS.forStreams }
    // Unary calls never count as full: further calls of the method wait inside its `fetch`.
    : { room: new RequestRoom(Infinity), sockets: EXTRA_SOCKETS.forCalls };
}

/**
 * The life cycle of a `Connection` that has no socket of its own. It accepts calls until it is drained, is disposed or
 * gives up its node. It is closed when its last call has ended after that.
 */
export abstract class SocketlessConnection<Call> implements AsyncDisposable {
  readonly #calls = new Set<Call>();
  readonly #room: RequestRoom | undefined;
  readonly #closed = new LazyPromise<MuonError | undefined>();
  #isAccepting = true;
  #closeReason: MuonError | undefined = undefined;

  /** @param room Counts the open requests of the connection's `fetch`. @default {they are not counted} */
  constructor(room?: RequestRoom) {
    this.#room = room;
  }

  get inflight(): number {
    return this.#calls.size;
  }

  get load(): number {
    return this.#room?.load ?? 0;
  }

  get accepting(): boolean {
    return this.#isAccepting;
  }

  get closed(): Promise<MuonError | undefined> {
    return this.#closed.promise;
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.stopAccepting();
    if (this.#calls.size === 0 || signal?.aborted) return;
    await untilAborted(this.closed, signal).catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stopAccepting();
    for (const call of [...this.#calls]) this.abortCall(call);
    await this.closed;
  }

  /** Fails a call with `unavailable`, because the connection is disposed. */
  protected abstract abortCall(call: Call): void;

  /** The error after which the connection has stopped accepting calls, if there was one. */
  protected get closeReason(): MuonError | undefined {
    return this.#closeReason;
  }

  protected addCall(call: Call): void {
    this.#calls.add(call);
    if (this.#room !== undefined) this.#room.open++;
  }

  protected removeCall(call: Call): void {
    if (this.#calls.delete(call) && this.#room !== undefined) this.#room.open--;
    this.#closeIfIdle();
  }

  /** Refuses further calls. Only the first reason counts. */
  protected stopAccepting(reason?: MuonError): void {
    if (this.#isAccepting) this.#closeReason = reason;
    this.#isAccepting = false;
    this.#closeIfIdle();
  }

  #closeIfIdle(): void {
    if (!this.#isAccepting && this.#calls.size === 0) this.#closed.resolve(this.#closeReason);
  }
}
