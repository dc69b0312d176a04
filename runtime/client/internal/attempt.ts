/**
 * One attempt of a call: sends the input to one node and receives the response.
 *
 * @module
 */

import { type Marshal, typeOf } from "../../codec/codec.ts";
import { isDebug } from "../../base/model/definition.ts";
import { MuonError, ofCall } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";
import { renewalError } from "../../base/model/renewal.ts";
import type { Traced } from "../../base/model/trace.ts";
import type { Pick as NodePick } from "../../selector/selector.ts";
import type {
  CallHandle,
  ClientStream,
  Connection,
  Finding,
  ReplySink,
  RequestHeader,
} from "../../transport/transport.ts";
import { isPromise, untilAborted } from "../../base/util/async.ts";
import { decodeAnswers, unreadable } from "./answers.ts";
import { type CallEncoding, encodingOf } from "./call_encoding.ts";
import type { CallLifetime } from "./call_lifetime.ts";
import { addAwaiting, errorForCaller } from "./callers.ts";
import type { CallPlan, NearPick } from "./client_core.ts";
import { withGrpcAdvice } from "./dial_errors.ts";
import { pickOfAddress, transportOfAddress } from "./direct_address.ts";
import { type CalledMethod, isCrowded } from "./extra_connections.ts";
import { pump } from "./inputs.ts";
import type { PassedInput } from "./passed_input.ts";
import { type Answers, canceled } from "../pending_call.ts";
import { hasUntriedNode } from "./pick_node.ts";
import { type Route, whereOf } from "./target.ts";
import { countUnanswered } from "./unanswered_calls.ts";
import { uploadItems, uploadMarshal } from "./upload.ts";

/** The call that an {@link Attempt} belongs to. The attempt reads the call's state, and reports what happens. */
export interface AttemptedCall {
  /** The input of the call. Interceptors can replace the input before it is sent. */
  readonly passed: PassedInput;
  /** The metadata of the call. */
  readonly metadata: Metadata;
  /** Ids of the nodes on which the call has failed. */
  readonly tried: readonly string[] | undefined;
  /** The deadline of the call. */
  readonly life: CallLifetime;
  /** Aborted when the call ends early, or when the earlier attempt that stayed open has responded. */
  readonly attemptSignal: AbortSignal;
  /** Why the call ended early, if it did. */
  readonly ended: MuonError | undefined;
  /** Whether the call would be retried if its connection broke now. */
  readonly mayRunAgain: boolean;
  /** The earlier attempt that stayed open at a busy node when the call moved to another node, if there is one. */
  readonly movedFrom: Attempt | undefined;
  /** Adds a trace context to the call's metadata, unless it has one. */
  addTrace(trace: Traced): void;
  /**
   * Called just before the current attempt is reported as failed although it stays open at its node. `response` settles
   * if that node still responds.
   */
  keepOpen(response: Promise<unknown>): void;
  /**
   * Called when a provisional route (one with default options) has been replaced by the options that the node declares.
   * Throws if the call must not be sent to this node.
   */
  onRouteResolved(): void;
  /** Receives the output of an attempt that was started with {@link Attempt.send}. */
  succeeded(output: unknown): void;
  /** Receives the error of an attempt that was started with {@link Attempt.send}. */
  failed(error: MuonError): void;
}

/** For each diagnosis of a silent connection, the reason that the error message gives for abandoning it. */
const SILENCE_REASONS: Readonly<Record<Finding, string>> = {
  gone: "its host accepts no connections",
  cut_off: "the node reads nothing from it",
  unknown: "the registry has removed the node",
};

/** One attempt of a call, at the node that was picked for this attempt. */
export class Attempt implements ReplySink, CalledMethod {
  /** The node that receives the attempt. */
  readonly node: Node;
  /** The record of the service that the node runs. */
  readonly record: ServiceRecord;
  /**
   * The endpoint's name and options. They come from the node's registry record, or from the node itself if the record
   * lists no methods.
   */
  route: Route;
  /** The response, if it is a stream. */
  answers: Answers | undefined = undefined;
  /** The headers of a single response. */
  header: Metadata = Metadata.EMPTY;
  /** The trailer of a single response. */
  trailer: Metadata = Metadata.EMPTY;
  /** When the response arrived, in ms on the monotonic clock. */
  answered: number | undefined = undefined;
  /** Whether the attempt was abandoned because its connection was silent. */
  isStranded = false;
  /** Whether the attempt was sent over gRPC. */
  isGrpc = false;
  readonly #plan: CallPlan;
  readonly #call: AttemptedCall;
  readonly #startedAt: number;
  /** The selector's choice of the node. It receives the outcome of the attempt once, and is then cleared. */
  #nodePick: NodePick | undefined;
  #encoding: CallEncoding | undefined = undefined;
  #callHandle: CallHandle | undefined = undefined;
  /** The connection of a stream that was sent without its default timeout. */
  #untimedConnection: Connection | undefined = undefined;
  #inputStream: ClientStream | undefined = undefined;
  /** How far an input that is a stream has been sent. */
  #inputState: "unread" | "sending" | "sent" = "unread";
  /** Removes this attempt from the count of calls that wait for a response on a crowded connection. */
  #removeFromPendingCount: ((error?: MuonError) => void) | undefined = undefined;
  /**
   * Settles with the response. It exists only if `run` waits for the response, or if the attempt stays open after it
   * has failed.
   */
  #response: PromiseWithResolvers<unknown> | undefined = undefined;

  /** @param options `pick`: the selector's choice of the node. `began`: the current time, in ms on the monotonic clock. */
  constructor(
    plan: CallPlan,
    call: AttemptedCall,
    options: { readonly pick: NodePick; readonly began: number },
  ) {
    const { pick, began } = options;
    this.#plan = plan;
    this.#call = call;
    this.#nodePick = pick;
    this.#startedAt = began;
    this.node = pick.candidate.node;
    this.record = pick.candidate.service;
    this.route = plan.target.route(pick.candidate.service);
  }

  get deadline(): number | undefined {
    return this.#untimedConnection === undefined ? this.#call.life.deadline : this.#plan.parent?.deadline;
  }

  get timed(): boolean {
    return this.#call.life.watched;
  }

  get trace(): Traced | undefined {
    return this.#call.metadata.trace;
  }

  get service(): string {
    return this.#plan.target.service;
  }

  get endpoint(): string {
    return this.route.endpoint;
  }

  get streams(): boolean {
    return (this.route.kind ?? "unary") !== "unary" || this.sendsStream;
  }

  /** Whether the input is a stream, or has an upload. */
  get sendsStream(): boolean {
    return this.route.upload !== undefined || this.#call.passed.isStream;
  }

  /**
   * Whether the input is a stream and sending it has begun. A stream can be read only once, so the call cannot be
   * retried.
   */
  get inputUsed(): boolean {
    return this.#inputState !== "unread";
  }

  /** Whether the input stream is still being sent. */
  get isSendingInput(): boolean {
    return this.#inputState === "sending";
  }

  /** Whether the attempt is a stream that its node has accepted, so that the default timeout no longer applies. */
  get isAcceptedStream(): boolean {
    const sentCall = this.#callHandle ?? this.#inputStream;
    return sentCall !== undefined && this.#untimedConnection?.hasAccepted?.(sentCall) === true;
  }

  /** An open connection for the call, or `undefined` if a connection has to be opened first. */
  get connection(): Connection | undefined {
    if (isNear(this.#nodePick)) return undefined;
    return this.#plan.client.connections.open(this.#peer, this.#transportName, this);
  }

  /**
   * Whether the call may be sent now. It may not while this call or an earlier one waits for the node to declare its
   * method options.
   */
  isReady(connection: Connection): boolean {
    return this.#completeRoute(connection) &&
      !this.#plan.client.methods.waitingCallsAt(connection)?.waitingCallCount;
  }

  /**
   * Replaces a provisional route with the method options that the node declares. Returns `false` while the node's
   * response is still pending.
   */
  #completeRoute(connection: Connection): boolean {
    if (this.route.provisional !== true) return true;
    const { client, target } = this.#plan;
    const declared = client.methods.of(connection, this.node, target.service);
    if (isPromise(declared)) return false;
    this.route = target.route(declared);
    this.#call.onRouteResolved();
    return true;
  }

  /** Sends the input and returns the response. Connects to the node first, if necessary. */
  async run(): Promise<unknown> {
    const call = this.#call;
    let connection = this.connection ?? await untilAborted(this.#connect(), call.attemptSignal);
    for (let isReady = this.isReady(connection); !isReady; isReady = this.#completeRoute(connection)) {
      this.#throwIfSilent(connection);
      const waitingCalls = this.#plan.client.methods.waitingCallsAt(connection)!;
      waitingCalls.waitingCallCount++;
      try {
        await untilAborted(waitingCalls.allResponded, call.attemptSignal);
      } finally {
        // There must be no `await` between this decrement and sending the call. Otherwise a newer call could overtake
        // this call.
        waitingCalls.waitingCallCount--;
      }
    }
    const { options, target: { service } } = this.#plan;
    // Credentials stay out of the call's metadata, so that a retry does not send them to another node.
    let credentials: Metadata | undefined;
    if (options?.credentials !== undefined) {
      const pendingCredentials = Promise.resolve(
        options.credentials({ service, address: this.#peer.address }),
      );
      credentials = Metadata.from(await untilAborted(pendingCredentials, call.attemptSignal));
    }
    // Choose the connection again, because other calls may have filled it while this call waited. There is no `await`
    // between the final choice and sending the call.
    while (call.ended === undefined && isCrowded(connection) && !isNear(this.#nodePick)) {
      const openConnection = this.connection;
      connection = openConnection ?? await this.#connect();
      if (openConnection !== undefined) break;
    }
    if (call.ended !== undefined) throw call.ended;
    const { deadline } = call.life;
    const timeout = deadline === undefined ? Infinity : Math.ceil(deadline - this.#now());
    if (this.sendsStream) return await this.#sendInputStream(connection, timeout, credentials);
    this.#response = Promise.withResolvers();
    this.send(connection, timeout, credentials);
    return await this.#response.promise;
  }

  /**
   * Sends an input that is not a stream, and returns without waiting. The response is passed to the call when it
   * arrives.
   *
   * @param timeout Time until the call's deadline, in ms.
   */
  send(connection: Connection, timeout: number, credentials?: Metadata): void {
    const requestHeader = this.#createRequestHeader(connection, timeout, credentials);
    const input = this.#call.passed.bytesFor(this.#encoding!);
    this.#removeFromPendingCount?.();
    this.#removeFromPendingCount = isCrowded(connection)
      ? countUnanswered(connection, this, this.#plan.client.system.clock)
      : undefined;
    this.#callHandle = connection.unary(requestHeader, input, this);
  }

  reply(
    body: Uint8Array | undefined,
    trailer: Metadata,
    stream: ClientStream | undefined,
    at?: number,
  ): void {
    const { ended } = this.#call;
    this.#callHandle = undefined;
    if (ended !== undefined) return stream?.cancel(ended);
    this.answered = at;
    this.trailer = trailer;
    let output: unknown;
    try {
      output = stream === undefined ? this.#decoder.decode(body!) : this.#decodeResponseStream(stream);
    } catch (error) {
      return this.#reportFailure(unreadable(error));
    }
    if (this.#response === undefined) this.#call.succeeded(output);
    else this.#response.resolve(output);
  }

  fail(error: MuonError): void {
    this.#storeTraceparent(this.#callHandle);
    this.#callHandle = undefined;
    this.#reportFailure(error);
  }

  /**
   * Called while the connection is silent. Fails the attempt if a new attempt has a better chance. Otherwise the call
   * keeps waiting, because a network partition may heal.
   *
   * A registry also removes a node that is only busy, perhaps with this very call. So if the host is alive, the failed
   * attempt stays open and its response can still be used. A call does this only once, so it blocks at most one more
   * node.
   */
  stranded(finding: Finding, mayHaveRun: boolean): void {
    const isNodeLost = finding === "gone" || (this.#nodePick?.isRemoved === true && !this.#isNodeStopping);
    if (finding !== "cut_off" && !(isNodeLost && this.#mayAbandonNode())) return;
    const mayStillRespond = mayHaveRun && !this.#plan.client.endsWhenGone;
    const staysOpen = mayStillRespond && finding === "unknown";
    if (mayStillRespond && !this.#call.mayRunAgain) return;
    if (staysOpen && (this.#call.movedFrom ?? this) !== this) return;
    this.isStranded = true;
    const detail = `the connection to ${this.#peer.address} is silent, and ${SILENCE_REASONS[finding]}`;
    const error = new MuonError("unavailable", detail, { id: "muon.client", notProcessed: !mayHaveRun });
    if (!staysOpen) return this.#callHandle?.cancel(error);
    const lateResponse = Promise.withResolvers<unknown>();
    this.#call.keepOpen(lateResponse.promise);
    this.#reportFailure(error);
    this.#response = lateResponse;
  }

  /** Cancels the attempt, in this client and on the server. */
  cancel(error: MuonError): void {
    this.#callHandle?.cancel(error);
    this.answers?.cancel(error);
    this.end(error);
  }

  /** Reports the outcome and duration of the attempt to the selector. */
  end(error?: MuonError): void {
    const pick = this.#nodePick;
    this.#nodePick = undefined;
    this.#removeFromPendingCount?.(error);
    this.#removeFromPendingCount = undefined;
    const respondedAt = this.answered ??= this.#now();
    const duration = respondedAt - this.#startedAt;
    if (error !== undefined) {
      return pick?.done({ error, duration, at: respondedAt, stops: this.#isNodeStopping });
    }
    if (this.answers === undefined) return pick?.done({ error, duration, at: respondedAt });
    // Report the outcome only when the response stream ends, because the node is busy with the call until then.
    this.answers.trailer.then(
      () => pick?.done({ duration }),
      (thrown) => {
        // The node has responded in time, so the end of the stream's time is the caller's choice.
        const error = MuonError.from(thrown);
        pick?.done({
          error: error.status === "deadline_exceeded" ? canceled() : error,
          duration,
          stops: this.#isNodeStopping,
        });
      },
    );
  }

  get #isNodeStopping(): boolean {
    return this.#plan.client.connections.stops(this.node);
  }

  /**
   * The node to connect to. For `Debug` endpoints of a program behind `muon sidecar`, this is the sidecar, which serves
   * them in place of the program.
   */
  get #peer(): Node {
    const { node } = this;
    const { sidecar } = node.metadata;
    return sidecar !== undefined && isDebug(this.#plan.target.endpoint) && /^wss?:/.test(sidecar)
      ? pickOfAddress(sidecar, "muon.v1").candidate.node
      : node;
  }

  get #transportName(): string | undefined {
    const { options } = this.#plan;
    return options?.transport ?? transportOfAddress(options?.address);
  }

  #connect(): Promise<Connection> {
    const { connections } = this.#plan.client;
    const signal = this.#call.attemptSignal;
    if (isNear(this.#nodePick)) return this.#nodePick.connection();
    const pendingConnection = connections.connect(this.#peer, {
      name: this.#transportName,
      method: this,
      signal,
      elsewhere: () => {
        this.#avoidSilentNode();
        return this.#mayAbandonNode();
      },
    });
    const { options, target } = this.#plan;
    if (
      typeOf(target.input) === undefined || options?.address === undefined ||
      this.#transportName !== undefined
    ) {
      return pendingConnection;
    }
    return pendingConnection.catch((error) => Promise.reject(withGrpcAdvice(error, this.node.address)));
  }

  /**
   * Whether the call may stop waiting for this node: another node is known, or the client has the option
   * `endsWhenGone`.
   */
  #mayAbandonNode(): boolean {
    if (this.#plan.client.endsWhenGone) return true;
    const { tried = [] } = this.#call;
    return hasUntriedNode(this.#plan, [...tried, this.node.id]);
  }

  /**
   * Makes the selector prefer other nodes while this node is silent. Returns whether picking again may find a better
   * node.
   */
  #avoidSilentNode(): boolean {
    const { client: { connections }, options } = this.#plan;
    const isSilent = options?.ejection === false
      ? undefined
      : connections.silenceOf(this.#peer, this.#transportName);
    return isSilent !== undefined && this.#nodePick?.avoid?.(isSilent) === true;
  }

  #throwIfSilent(connection: Connection): void {
    if (connection.silent === true && this.#avoidSilentNode() && this.#mayAbandonNode()) {
      throw renewalError("muon.client");
    }
  }

  #createRequestHeader(connection: Connection, timeout: number, credentials?: Metadata): RequestHeader {
    const { client, options, target } = this.#plan;
    const call = this.#call;
    if (timeout <= 0) {
      throw new MuonError("deadline_exceeded", "The time for the call was over before it was sent", {
        id: "muon.client",
        notProcessed: true,
      });
    }
    this.#throwIfSilent(connection);
    if (call.life.hasDefaultTimeout && this.streams && connection.hasAccepted !== undefined) {
      // The node gets only the deadline of the handler that makes the call, because it must not end the stream itself.
      this.#untimedConnection = connection;
      timeout = Math.max(1, Math.ceil((this.#plan.parent?.deadline ?? Infinity) - this.#now()));
      call.life.watch();
    }
    const { contentType } = this.#encoding = encodingOf(this.#plan, connection);
    this.isGrpc = connection.isGrpc === true;
    this.#plan.span?.sending(this.isGrpc, this.route.endpoint);
    if (connection.derivesTrace !== true) call.addTrace(client.traces);
    // If the connection derives the trace context itself, leave it out of the metadata. Calls of different traces can
    // then share one request header.
    const omitsTrace = connection.derivesTrace === true && !this.sendsStream;
    const metadata = omitsTrace ? call.metadata.bare : call.metadata;
    return target.head(this.route, {
      contentType,
      timeout: timeout === Infinity ? 0 : timeout,
      metadata: credentials?.with(metadata) ?? metadata,
      namespaces: client.namespacesFor(this.node),
    }, options);
  }

  /** Sends a stream of inputs and returns the response. */
  async #sendInputStream(connection: Connection, timeout: number, credentials?: Metadata): Promise<unknown> {
    const { upload } = this.route;
    const value = this.#call.passed.current();
    const input = upload === undefined ? value as AsyncIterable<unknown> : uploadItems(value, upload.field);
    const requestHeader = this.#createRequestHeader(connection, timeout, credentials);
    const exchange = this.#inputStream = connection.open(requestHeader, this.#call.attemptSignal);
    if (exchange.started !== undefined) await exchange.started;
    this.#inputState = "sending";
    let inputError: MuonError | undefined;
    void pump(input, {
      exchange,
      marshal: upload === undefined ? this.#encoding!.marshal : uploadMarshal(this.#encoding!.marshal),
      endpoint: this.#plan.target.endpoint,
      failed: (error) => {
        inputError = MuonError.from(error, { status: "canceled", id: "muon.client" });
        exchange.cancel(inputError);
      },
      ended: () => this.#inputState = "sent",
    });
    try {
      const streaming = await exchange.streaming;
      const responseStream = this.#decodeResponseStream(exchange);
      if (streaming) return responseStream;
      let value: unknown;
      for await (const item of responseStream) value = item;
      this.trailer = await responseStream.trailer;
      this.header = await exchange.header;
      this.answers = undefined;
      return value;
    } catch (error) {
      throw inputError ?? error;
    }
  }

  /** Decodes outputs. While a running version may break the caller, it also checks them. */
  get #decoder(): Pick<Marshal, "decode"> {
    const { marshal } = this.#encoding!;
    const { versions } = this.#plan.target;
    if (versions?.fits === undefined) return marshal;
    return {
      decode: (body) => {
        const output = marshal.decode(body);
        versions.checkOutput(this.record, output);
        return output;
      },
    };
  }

  /** Decodes a response stream. */
  #decodeResponseStream(exchange: ClientStream): Answers {
    const { client: { callers, calls }, target, site } = this.#plan;
    if (calls.verbose) this.#storeTraceparent(exchange);
    const callLocation = whereOf(target, this.node);
    const decodeOptions = { marshal: this.#decoder, signal: this.#plan.options?.signal };
    return this.answers = decodeAnswers(exchange, decodeOptions, (thrown, job) => {
      const error = errorForCaller(thrown, { where: callLocation, callers, site });
      if (callers === "await") addAwaiting(error, job);
      return ofCall(error);
    });
  }

  #reportFailure(error: MuonError): void {
    if (this.#response === undefined) this.#call.failed(error);
    else this.#response.reject(error);
  }

  /**
   * Stores the sent `traceparent` in the call's metadata, so that a retry over another connection belongs to the same
   * trace.
   */
  #storeTraceparent(sent: { readonly traceparent?: string | undefined } | undefined): void {
    const traceparent = sent?.traceparent;
    if (traceparent !== undefined) this.#call.addTrace({ traceparent });
  }

  #now(): number {
    return this.#plan.client.system.clock.now();
  }
}

function isNear(pick: NodePick | undefined): pick is NearPick {
  return (pick as Partial<NearPick> | undefined)?.connection !== undefined;
}
