/**
 * One attempt of a call: sends the input to one node and receives the response.
 *
 * @module
 */

import { isDebug } from "../model/definition.ts";
import { MuonError, ofCall } from "../model/errors.ts";
import { Metadata } from "../model/metadata.ts";
import type { Node, ServiceRecord } from "../model/record/record.ts";
import { renewalError } from "../model/renewal.ts";
import type { Traced } from "../model/trace.ts";
import type { Pick } from "../selector/selector.ts";
import type {
  CallHandle,
  ClientStream,
  Connection,
  Finding,
  ReplySink,
  RequestHeader,
} from "../transport/transport.ts";
import { isPromise, untilAborted } from "../util/async.ts";
import { decodeAnswers, unreadable } from "./answers.ts";
import { type CallEncoding, encodingOf } from "./call_encoding.ts";
import { addAwaiting, errorForCaller } from "./callers.ts";
import type { CallPlan, NearPick } from "./client_core.ts";
import { withGrpcAdvice } from "./dial_errors.ts";
import { pickOfAddress, transportOfAddress } from "./direct_address.ts";
import { type CalledMethod, isCrowded } from "./extra_connections.ts";
import { pump } from "./inputs.ts";
import type { PassedInput } from "./passed_input.ts";
import type { Answers } from "./pending_call.ts";
import { knowsAnother } from "./pick_node.ts";
import { type Route, whereOf } from "./target.ts";
import { countUnanswered } from "./unanswered_calls.ts";

/** The call that an {@link Attempt} belongs to. */
export interface AttemptedCall {
  /** The input. Interceptors can replace it before it is sent. */
  readonly passed: PassedInput;
  /** The metadata. The attempt adds the trace. */
  metadata: Metadata;
  /** Ids of the nodes on which the call has failed. */
  readonly tried: readonly string[] | undefined;
  /** Latest end of the call, in ms on the steady clock. */
  readonly deadline: number | undefined;
  /** Whether the call ends itself at its deadline. */
  readonly timed: boolean;
  /** Aborted when the call ends early. */
  readonly signal: AbortSignal;
  /** Why the call ended early, if it did. */
  readonly ended: MuonError | undefined;
  /** Whether the call would be retried if its connection broke now. */
  readonly mayRunAgain: boolean;
  /** The attempt that the call has left at a busy node, if any. */
  readonly movedFrom: Attempt | undefined;
  /** Called when the current attempt is about to fail, but stays open at its node. `response` is its late response. */
  keepOpen(response: Promise<unknown>): void;
  /** Called when a provisional route has been replaced. Throws if the call must not be sent to this node. */
  routed(): void;
  /** Receives the output after {@link Attempt.send}. */
  succeeded(output: unknown): void;
  /** Receives the error after {@link Attempt.send}. */
  failed(error: MuonError): void;
}

/** Why a call leaves a silent connection. */
const WHY_STRANDED: Readonly<Record<Finding, string>> = {
  gone: "its host accepts no connections",
  cut_off: "the node reads nothing from it",
  unknown: "the registry has removed the node",
};

/** An attempt at a node that was picked for it. */
export class Attempt implements ReplySink, CalledMethod {
  /** The node. */
  readonly node: Node;
  /** The record of the service that the node runs. */
  readonly record: ServiceRecord;
  /** What the node's record says about the endpoint, or else the node itself. */
  route: Route;
  /** The response, if it is a stream. */
  answers: Answers | undefined = undefined;
  /** The headers of a single response. */
  header: Metadata = Metadata.EMPTY;
  /** The trailer of a single response. */
  trailer: Metadata = Metadata.EMPTY;
  /** Whether the input was sent and is a stream, which can be read only once. */
  inputUsed = false;
  /** Whether that stream has not ended yet. */
  isSendingInput = false;
  /** When the response arrived, in ms on the steady clock. */
  answered: number | undefined = undefined;
  /** Whether the attempt was given up at a silent connection. */
  isStranded = false;
  /** Whether the attempt was sent over gRPC. */
  isGrpc = false;
  readonly #plan: CallPlan;
  readonly #call: AttemptedCall;
  readonly #began: number;
  /** Learns the outcome, once. */
  #pick: Pick | undefined;
  #encoding: CallEncoding | undefined = undefined;
  /** Not part of the call's metadata, so that a retry does not send them to another node. */
  #credentials: Metadata | undefined = undefined;
  #handle: CallHandle | undefined = undefined;
  /** Ends the count of this attempt among the calls that fill its connection. */
  #uncount: ((error?: MuonError) => void) | undefined = undefined;
  /** Settles with the response, if `run` waits for it. */
  #response: PromiseWithResolvers<unknown> | undefined = undefined;

  /** @param options `pick`: the node. `began`: now, in ms on the steady clock. */
  constructor(plan: CallPlan, call: AttemptedCall, options: { readonly pick: Pick; readonly began: number }) {
    const { pick, began } = options;
    this.#plan = plan;
    this.#call = call;
    this.#pick = pick;
    this.#began = began;
    this.node = pick.candidate.node;
    this.record = pick.candidate.service;
    this.route = plan.target.route(pick.candidate.service);
  }

  get deadline(): number | undefined {
    return this.#call.deadline;
  }

  get timed(): boolean {
    return this.#call.timed;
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
    return (this.route.kind ?? "unary") !== "unary" || this.#call.passed.isStream;
  }

  /** The connection for the call, unless one has to be opened. */
  get connection(): Connection | undefined {
    if (isNear(this.#pick)) return undefined;
    return this.#plan.client.connections.open(this.#peer, this.#transport, this);
  }

  /** Whether the call may be sent now: neither this call nor an earlier one waits for the options of a method. */
  isReady(connection: Connection): boolean {
    return this.#completeRoute(connection) && !this.#plan.client.methods.lineAt(connection)?.calls;
  }

  /** Replaces a provisional route by what the node declares. Returns `false` while that response is due. */
  #completeRoute(connection: Connection): boolean {
    if (this.route.provisional !== true) return true;
    const { client, target } = this.#plan;
    const declared = client.methods.of(connection, this.node, target.service);
    if (isPromise(declared)) return false;
    this.route = target.route(declared);
    this.#call.routed();
    return true;
  }

  /** Sends the input and returns the response. Connects to the node first, if necessary. */
  async run(): Promise<unknown> {
    const call = this.#call;
    let connection = this.connection ?? await untilAborted(this.#connect(), call.signal);
    for (let isReady = this.isReady(connection); !isReady; isReady = this.#completeRoute(connection)) {
      this.#leaveIfSilent(connection);
      const line = this.#plan.client.methods.lineAt(connection)!;
      line.calls++;
      try {
        await untilAborted(line.answered, call.signal);
      } finally {
        // No `await` may come between this and the sending, or a new call could pass.
        line.calls--;
      }
    }
    const { options, target: { service } } = this.#plan;
    if (options?.credentials !== undefined) {
      const asked = Promise.resolve(options.credentials({ service, address: this.#peer.address }));
      this.#credentials = Metadata.from(await untilAborted(asked, call.signal));
    }
    // Other calls may have filled the connection while this one waited. So the last choice is made without an `await`
    // between it and the sending.
    while (call.ended === undefined && isCrowded(connection) && !isNear(this.#pick)) {
      const chosen = this.connection;
      connection = chosen ?? await this.#connect();
      if (chosen !== undefined) break;
    }
    if (call.ended !== undefined) throw call.ended;
    const timeout = call.deadline === undefined ? Infinity : Math.ceil(call.deadline - this.#now());
    if (call.passed.isStream) {
      return await this.#exchange(connection, {
        input: call.passed.current() as AsyncIterable<unknown>,
        timeout,
      });
    }
    this.#response = Promise.withResolvers();
    this.send(connection, timeout);
    return await this.#response.promise;
  }

  /**
   * Sends a single input. The call gets the response later.
   *
   * @param timeout Time that is left, in ms.
   */
  send(connection: Connection, timeout: number): void {
    const head = this.#head(connection, timeout);
    const input = this.#call.passed.bytesFor(this.#encoding!);
    this.#uncount?.();
    this.#uncount = isCrowded(connection)
      ? countUnanswered(connection, this, this.#plan.client.system.clock)
      : undefined;
    this.#handle = connection.unary(head, input, this);
  }

  reply(
    body: Uint8Array | undefined,
    trailer: Metadata,
    stream: ClientStream | undefined,
    at?: number,
  ): void {
    const { ended } = this.#call;
    this.#handle = undefined;
    if (ended !== undefined) return stream?.cancel(ended);
    this.answered = at;
    this.trailer = trailer;
    let output: unknown;
    try {
      output = stream === undefined ? this.#encoding!.marshal.decode(body!) : this.#read(stream);
    } catch (error) {
      return this.#failed(unreadable(error));
    }
    if (this.#response === undefined) this.#call.succeeded(output);
    else this.#response.resolve(output);
  }

  fail(error: MuonError): void {
    this.#keepTrace(this.#handle);
    this.#handle = undefined;
    this.#failed(error);
  }

  /**
   * Fails the attempt if the next one would do better. Otherwise the call waits, because a cut may heal.
   *
   * A registry also drops a node that is only busy, perhaps with this very call. So an attempt at a live host stays open,
   * and the call blocks at most one further node.
   */
  stranded(finding: Finding, mayHaveRun: boolean): void {
    const isLost = finding === "gone" || (this.#pick?.isRemoved === true && !this.#nodeStops);
    if (finding !== "cut_off" && !(isLost && this.#mayLeave())) return;
    const mayAnswer = mayHaveRun && !this.#plan.client.endsWhenGone;
    const staysOpen = mayAnswer && finding === "unknown";
    if (mayAnswer && !this.#call.mayRunAgain) return;
    if (staysOpen && (this.#call.movedFrom ?? this) !== this) return;
    this.isStranded = true;
    const detail = `the connection to ${this.#peer.address} is silent, and ${WHY_STRANDED[finding]}`;
    const error = new MuonError("unavailable", detail, { id: "muon.client", notProcessed: !mayHaveRun });
    if (!staysOpen) return this.#handle?.cancel(error);
    const late = Promise.withResolvers<unknown>();
    this.#call.keepOpen(late.promise);
    this.#failed(error);
    this.#response = late;
  }

  /** Ends the attempt on both sides. */
  cancel(error: MuonError): void {
    this.#handle?.cancel(error);
    this.answers?.cancel(error);
    this.end(error);
  }

  /** Tells the selector how the attempt ended. */
  end(error?: MuonError): void {
    const pick = this.#pick;
    this.#pick = undefined;
    this.#uncount?.(error);
    this.#uncount = undefined;
    const at = this.answered ??= this.#now();
    const duration = at - this.#began;
    if (error !== undefined) return pick?.done({ error, duration, at, stops: this.#nodeStops });
    if (this.answers === undefined) return pick?.done({ error, duration, at });
    // The node is busy with the call until the stream ends.
    this.answers.trailer.then(
      () => pick?.done({ duration }),
      (error) => pick?.done({ error: MuonError.from(error), duration, stops: this.#nodeStops }),
    );
  }

  get #nodeStops(): boolean {
    return this.#plan.client.connections.stops(this.node);
  }

  /** The node to connect to. A program behind `muon sidecar` has no `Debug` endpoints: its sidecar serves them. */
  get #peer(): Node {
    const { node } = this;
    const { sidecar } = node.metadata;
    return sidecar !== undefined && isDebug(this.#plan.target.endpoint) && /^wss?:/.test(sidecar)
      ? pickOfAddress(sidecar, "muon.v1").candidate.node
      : node;
  }

  get #transport(): string | undefined {
    const { options } = this.#plan;
    return options?.transport ?? transportOfAddress(options?.address);
  }

  #connect(): Promise<Connection> {
    const { connections } = this.#plan.client;
    const { signal } = this.#call;
    if (isNear(this.#pick)) return this.#pick.connection();
    const connecting = connections.connect(this.#peer, {
      name: this.#transport,
      method: this,
      signal,
      elsewhere: () => {
        this.#avoid();
        return this.#mayLeave();
      },
    });
    const { options, target } = this.#plan;
    if (!target.takesMessages || options?.address === undefined || this.#transport !== undefined) {
      return connecting;
    }
    return connecting.catch((error) => Promise.reject(withGrpcAdvice(error, this.node.address)));
  }

  /** Whether the call need not wait for this node. */
  #mayLeave(): boolean {
    if (this.#plan.client.endsWhenGone) return true;
    const { tried = [] } = this.#call;
    return knowsAnother(this.#plan, [...tried, this.node.id]);
  }

  /** Lets calls prefer other nodes until this one answers. Returns whether another pick may do better. */
  #avoid(): boolean {
    const { client: { connections }, options } = this.#plan;
    const isSilent = options?.ejection === false
      ? undefined
      : connections.silenceOf(this.#peer, this.#transport);
    return isSilent !== undefined && this.#pick?.avoid?.(isSilent) === true;
  }

  #leaveIfSilent(connection: Connection): void {
    if (connection.silent === true && this.#avoid() && this.#mayLeave()) throw renewalError("muon.client");
  }

  #head(connection: Connection, timeout: number): RequestHeader {
    const { client, options, target } = this.#plan;
    const call = this.#call;
    if (timeout <= 0) {
      throw new MuonError("deadline_exceeded", "The time for the call was over before it was sent", {
        id: "muon.client",
        notProcessed: true,
      });
    }
    this.#leaveIfSilent(connection);
    const { contentType } = this.#encoding = encodingOf(this.#plan, connection);
    this.isGrpc = connection.isGrpc === true;
    this.#plan.span?.sending(this.isGrpc, this.route.endpoint);
    if (connection.derivesTrace !== true) call.metadata = call.metadata.traced(client.traces);
    // Without the trace in its metadata, calls of different traces can share one request header.
    const beside = connection.derivesTrace === true && !call.passed.isStream;
    const metadata = beside ? call.metadata.bare : call.metadata;
    return target.head(this.route, {
      contentType,
      timeout: timeout === Infinity ? 0 : timeout,
      metadata: this.#credentials?.with(metadata) ?? metadata,
      namespaces: client.namespacesFor(this.node),
    }, options);
  }

  /** Sends a stream of inputs and returns the response. */
  async #exchange(
    connection: Connection,
    { input, timeout }: { readonly input: AsyncIterable<unknown>; readonly timeout: number },
  ): Promise<unknown> {
    const head = this.#head(connection, timeout);
    const exchange = connection.open(head, this.#call.signal);
    if (exchange.started !== undefined) await exchange.started;
    this.inputUsed = this.isSendingInput = true;
    let broken: MuonError | undefined;
    void pump(input, {
      exchange,
      marshal: this.#encoding!.marshal,
      endpoint: this.#plan.target.endpoint,
      failed: (error) => {
        broken = MuonError.from(error, { status: "canceled", id: "muon.client" });
        exchange.cancel(broken);
      },
      ended: () => this.isSendingInput = false,
    });
    try {
      const streaming = await exchange.streaming;
      const answers = this.#read(exchange);
      if (streaming) return answers;
      let value: unknown;
      for await (const item of answers) value = item;
      this.trailer = await answers.trailer;
      this.header = await exchange.header;
      this.answers = undefined;
      return value;
    } catch (error) {
      throw broken ?? error;
    }
  }

  /** Decodes a response stream. */
  #read(exchange: ClientStream): Answers {
    const { client: { callers, calls }, target, site } = this.#plan;
    if (calls.verbose) this.#keepTrace(exchange);
    const where = whereOf(target, this.node);
    const reading = { marshal: this.#encoding!.marshal, signal: this.#plan.options?.signal };
    return this.answers = decodeAnswers(exchange, reading, (thrown, job) => {
      const error = errorForCaller(thrown, { where, callers, site });
      if (callers === "await") addAwaiting(error, job);
      return ofCall(error);
    });
  }

  #failed(error: MuonError): void {
    if (this.#response === undefined) this.#call.failed(error);
    else this.#response.reject(error);
  }

  /** Keeps the trace in the call's metadata, so that a retry over another connection belongs to the same trace. */
  #keepTrace(sent: { readonly traceparent?: string | undefined } | undefined): void {
    const traceparent = sent?.traceparent;
    if (traceparent !== undefined) this.#call.metadata = this.#call.metadata.traced({ traceparent });
  }

  #now(): number {
    return this.#plan.client.system.clock.now();
  }
}

function isNear(pick: Pick | undefined): pick is NearPick {
  return (pick as Partial<NearPick> | undefined)?.connection !== undefined;
}
