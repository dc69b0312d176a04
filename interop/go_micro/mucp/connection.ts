/**
 * Connections of the `mucp` transport. Each call is an HTTP request.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Peer } from "../../../runtime/base/http/host.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { rejected } from "../../../runtime/base/util/lazy_promise.ts";
import type { TimerWheel } from "../../../runtime/base/util/timer_wheel.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { type RequestRoom, SocketlessConnection } from "../../../runtime/transport/driver.ts";
import type {
  CallHandle,
  ClientStream,
  Connection,
  ReplySink,
  RequestHeader,
} from "../../../runtime/transport/transport.ts";
import { unimplementedStream } from "./inbound.ts";
import { OutboundCall, type OutboundHost, type OutboundOptions } from "./outbound.ts";

/** Options of {@link MucpConnection}. */
export interface MucpConnectionOptions extends OutboundOptions {
  /** The node that is called. */
  readonly peer: Peer;
  /** Counts the open requests of `fetch`. */
  readonly room: RequestRoom;
  /** Clock for deadlines. */
  readonly clock: Clock;
  /** Timers for deadlines. */
  readonly wheel: TimerWheel;
  /** Returns a number for each call, and a stream id that no other call has. */
  readonly ids: () => { readonly id: string; readonly stream: string };
}

/**
 * Calls to one node. `fetch` manages the TCP connections, and uses one for each running call. This connection closes on
 * request, or when nothing responds at the node's address.
 */
export class MucpConnection extends SocketlessConnection<OutboundCall> implements Connection, OutboundHost {
  readonly contentType = "application/json";
  readonly peer: Peer;
  readonly options: MucpConnectionOptions;

  constructor(options: MucpConnectionOptions) {
    super(options.room);
    this.options = options;
    this.peer = options.peer;
  }

  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    const { clock, wheel, ids } = this.options;
    const call = new OutboundCall(this, head, sink);
    this.addCall(call);
    if (!this.accepting) {
      void Promise.resolve().then(() => call.fail(this.#closedError()));
      return call;
    }
    if (head.timeout > 0) wheel.set(call, clock.now() + head.timeout);
    call.start(body, ids());
    return call;
  }

  open(head: RequestHeader): ClientStream {
    return new RefusedStream(
      this.accepting
        ? unimplementedStream(head.endpoint).at({ service: head.service, endpoint: head.endpoint })
        : this.#closedError(),
    );
  }

  leave(call: OutboundCall, unreachable: MuonError | undefined): void {
    this.options.wheel.cancel(call);
    if (unreachable !== undefined) this.stopAccepting(unreachable);
    this.removeCall(call);
  }

  protected abortCall(call: OutboundCall): void {
    call.fail(new MuonError("unavailable", "the connection was closed", { id: "muon.mucp" }));
  }

  #closedError(): MuonError {
    return new MuonError("unavailable", "the connection is closed", { id: "muon.mucp", notProcessed: true });
  }
}

/** A stream that fails immediately: this transport does not support streams. */
class RefusedStream implements ClientStream {
  readonly header: Promise<Metadata>;
  readonly trailer: Promise<Metadata>;
  readonly streaming: Promise<boolean>;
  readonly messages: AsyncIterable<Uint8Array>;
  readonly #error: MuonError;

  constructor(error: MuonError) {
    this.#error = error;
    const refused = rejected(error);
    this.header = this.trailer = this.streaming = refused;
    this.messages = { [Symbol.asyncIterator]: () => ({ next: () => refused }) };
  }

  send(_body: Uint8Array): Promise<void> {
    return rejected(this.#error);
  }

  end(): void {}

  cancel(): void {}
}
