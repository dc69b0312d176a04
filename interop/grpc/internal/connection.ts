/**
 * A gRPC client's connection to one node.
 *
 * @module
 */

import { ClientConnection } from "../../../runtime/base/http/http2/client_connection.ts";
import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { indexedField, sizeOfList } from "../../../runtime/base/http/http2/fields.ts";
import { http2Limits } from "../../../runtime/base/http/http2/limits.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { limitsCaller } from "../../../runtime/base/model/policy.ts";
import type { Node } from "../../../runtime/base/model/record/record.ts";
import { renewalError } from "../../../runtime/base/model/renewal.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { ByteSocket, HeaderField, Peer } from "../../../runtime/base/http/host.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";
import { LazyPromise } from "../../../runtime/base/util/lazy_promise.ts";
import type {
  CallHandle,
  ClientStream,
  Connection,
  ReplySink,
  RequestHeader,
} from "../../../runtime/transport/transport.ts";
import { SilentTimeouts } from "../../../runtime/transport/driver.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "../context.ts";
import { TRACE_SEED } from "./headers.ts";
import { MessageReader } from "../messages.ts";
import { type CallCarrier, OutboundCall } from "./outbound.ts";
import { RequestWriter } from "./request_writer.ts";
import type { ResponseHead } from "./response.ts";

/** How long a server has to send its settings, in ms. */
const HANDSHAKE_TIMEOUT = 20_000;

/** Makes calls over one HTTP/2 connection. Calls beyond the server's limit of streams wait. */
export class GrpcConnection implements Connection, CallCarrier {
  readonly context: GrpcContext;
  readonly peer: Peer;
  readonly reader: MessageReader;
  traceSeed: HeaderField | undefined;
  lastResponse: ResponseHead | undefined;
  inflight = 0;
  readonly isGrpc = true;
  readonly #isMuon: boolean;
  readonly #socket: ByteSocket;
  readonly #http2: ClientConnection;
  readonly #requestWriter: RequestWriter;
  readonly #waitingCalls = new Set<OutboundCall>();
  readonly #whenReady = new LazyPromise<void>();
  readonly #whenClosed = new LazyPromise<MuonError | undefined>();
  readonly #silentTimeouts = new SilentTimeouts();
  /**
   * The keepalive interval for this connection, in ms: the user's setting, or a longer interval if the server has
   * refused that setting.
   */
  readonly #keepaliveTime: number | undefined;
  /** Whether new calls use another connection, because nothing has arrived on this one. */
  #isSilent = false;
  #handshakeTimer: Timer | undefined;
  /** Resolves when no call is in flight. It is created when the connection begins to drain. */
  #whenIdle: LazyPromise<void> | undefined;
  #isStartScheduled = false;

  constructor(
    socket: ByteSocket,
    { node, context, beside }: {
      readonly node: Node;
      readonly context: GrpcContext;
      readonly beside?: Connection | undefined;
    },
  ) {
    const { clock, platform, limits, connectionTimes, slowerPings } = this.context = context;
    const keepaliveTime = this.#keepaliveTime = slowerPings?.get(node.address) ??
      connectionTimes?.keepaliveTime;
    this.peer = { address: node.address };
    this.reader = new MessageReader("output", limits.maxMessage);
    this.#requestWriter = new RequestWriter(node, limits.maxMetadata);
    this.#isMuon = node.metadata.server === "muon";
    this.#socket = socket;
    this.#handshakeTimer = clock.after(
      HANDSHAKE_TIMEOUT,
      () => this.#http2.terminate(`no response within ${HANDSHAKE_TIMEOUT} ms`),
    );
    this.#http2 = new ClientConnection(socket, {
      clock,
      platform,
      limits: http2Limits(limits),
      connectionTimes: { ...connectionTimes, keepaliveTime },
      backlog: beside instanceof GrpcConnection ? beside.#http2.flow.inbound : undefined,
      report: (error) =>
        platform.writeError(`muon: the gRPC connection to ${node.address} failed: ${messageOf(error)}\n`),
      changed: () => this.#onFramesReceived(),
      closed: (reason) => this.#onClose(reason),
    });
  }

  /** Resolves when the server has sent its settings. */
  get ready(): Promise<void> {
    return this.#whenReady.promise;
  }

  get closed(): Promise<MuonError | undefined> {
    return this.#whenClosed.promise;
  }

  get load(): number {
    const { maxStreams } = this.#http2;
    return limitsCaller(maxStreams) ? 0 : this.inflight / maxStreams;
  }

  get derivesTrace(): boolean {
    return this.traceSeed !== undefined;
  }

  get contentType(): string {
    return this.#isMuon || this.#http2.peerIsMuon ? "application/cbor" : "application/json";
  }

  get accepting(): boolean {
    return this.#whenIdle === undefined && this.#http2.accepting;
  }

  get peerIsMuon(): boolean {
    return this.#http2.peerIsMuon;
  }

  /**
   * Whether the server's GOAWAY only renews the connection. From a muon service, a GOAWAY means shutdown unless it says
   * that the connection has reached its maximum age.
   */
  get renewed(): boolean {
    return this.peerIsMuon ? this.#http2.hasReachedMaxAge : this.#http2.isClosedGracefully;
  }

  get peerStops(): boolean {
    return this.#http2.isClosedGracefully && !this.renewed;
  }

  #closingError(): MuonError {
    if (this.renewed || this.#isSilent) return renewalError(GRPC_ERROR_ID);
    return new MuonError("unavailable", "the connection accepts no more calls", {
      id: GRPC_ERROR_ID,
      notProcessed: true,
    });
  }

  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    return this.#add(new OutboundCall(this, head, body, sink));
  }

  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    const call = this.#add(new OutboundCall(this, head));
    if (signal !== undefined) call.follow(signal);
    return call;
  }

  #add(call: OutboundCall): OutboundCall {
    if (this.inflight++ === 0) this.#socket.hold?.(true);
    if (!this.accepting) failAsynchronously(call, this.#closingError());
    else if (this.#waitingCalls.size === 0 && this.#http2.hasRoom) this.#start(call, call.head.timeout);
    else this.#waitingCalls.add(call);
    return call;
  }

  #start(call: OutboundCall, timeout: number): void {
    const { maxHeaders } = this.#http2;
    try {
      const fields = this.#requestWriter.fields(call, timeout, this.traceSeed);
      if (sizeOfList(fields) <= maxHeaders) return call.start(this.#http2.open(fields));
      const detail = `the headers have ${
        sizeOfList(fields)
      } bytes, and the server accepts ${maxHeaders}: send less metadata`;
      failAsynchronously(
        call,
        new MuonError("resource_exhausted", detail, { id: GRPC_ERROR_ID, notProcessed: true }),
      );
    } catch (error) {
      failAsynchronously(call, MuonError.from(error));
    }
  }

  timedOut({ head }: OutboundCall): void {
    if (!this.#http2.accepting || !this.#silentTimeouts.timedOut(head.timeout, this.context.clock.now())) {
      return;
    }
    this.#isSilent = true;
    this.#http2.closeAfterLastStream();
  }

  finished(call: OutboundCall): void {
    if (--this.inflight === 0) {
      this.#socket.hold?.(false);
      this.#whenIdle?.resolve();
    }
    if (this.#waitingCalls.size === 0 || this.#waitingCalls.delete(call) || this.#isStartScheduled) return;
    // Start the waiting calls at the end of the tick instead of at once, because they may be about to be canceled too.
    this.#isStartScheduled = true;
    this.context.platform.endOfTurn(() => {
      this.#isStartScheduled = false;
      this.#startWaiting();
    });
  }

  #onFramesReceived(): void {
    this.#silentTimeouts.heard();
    if (this.#handshakeTimer !== undefined && this.#http2.ready) {
      this.#handshakeTimer.cancel();
      this.#handshakeTimer = undefined;
      this.#socket.hold?.(false);
      // Derive traces from stream ids only if the peer is muon itself, because a proxy would change the stream ids.
      if (this.#http2.peerIsMuon) {
        const seed = toHex(this.context.entropy.fill(new Uint8Array(8)));
        this.traceSeed = indexedField(TRACE_SEED, seed);
      }
      this.#whenReady.resolve();
    }
    this.#startWaiting();
  }

  #startWaiting(): void {
    for (const call of this.#waitingCalls) {
      const { accepting, hasRoom } = this.#http2;
      if (accepting && !hasRoom) return;
      this.#waitingCalls.delete(call);
      const timeLeft = Math.ceil((call.deadline ?? Infinity) - this.context.clock.now());
      if (!accepting) call.cancel(this.#closingError());
      else if (timeLeft <= 0) call.fire();
      else this.#start(call, timeLeft === Infinity ? 0 : timeLeft);
    }
  }

  #onClose(reason: string | undefined): void {
    const options = { id: GRPC_ERROR_ID, where: this.peer };
    if (this.#handshakeTimer !== undefined) {
      this.#handshakeTimer.cancel();
      const detail = `cannot start HTTP/2 with ${this.peer.address}: ${reason}. ` +
        "Check that it serves gRPC (in muon, --enable_grpc), and whether it needs TLS (grpcs://)";
      this.#whenReady.reject(new MuonError("unavailable", detail, { ...options, notProcessed: true }));
    }
    // Double the keepalive interval if the server has complained about too many pings, as gRPC's own clients do.
    if (this.#http2.pingedTooOften && this.#keepaliveTime !== undefined) {
      this.context.slowerPings?.set(this.peer.address, 2 * this.#keepaliveTime);
    }
    this.#startWaiting();
    this.#whenClosed.resolve(
      reason === undefined ? undefined : new MuonError("unavailable", reason, options),
    );
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.#whenIdle ??= new LazyPromise();
    if (this.inflight > 0) await untilAborted(this.#whenIdle.promise, signal).catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#http2.close(ErrorCode.NO_ERROR);
    return Promise.resolve();
  }
}

/** Fails a call in a microtask, because a reply sink must not be called before `unary` has returned. */
function failAsynchronously(call: OutboundCall, error: MuonError): void {
  void Promise.resolve().then(() => call.cancel(error));
}
