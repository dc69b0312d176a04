/**
 * Calls that arrive as HTTP requests.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Peer } from "../../../runtime/base/http/host.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { rejected } from "../../../runtime/base/util/lazy_promise.ts";
import { WheelTimer } from "../../../runtime/base/util/timer_wheel.ts";
import type { CallWatcher, IncomingCall, RequestHeader } from "../../../runtime/transport/transport.ts";

/** Receives the result of a call, once. */
export interface Answering {
  /** The call returned an output. The receiver may keep the bytes. */
  reply(body: Uint8Array, trailer: Metadata): void;
  /** The call failed. */
  fail(error: MuonError, trailer: Metadata): void;
}

/** A call that arrived as an HTTP request, with one input and one output. */
export class InboundCall extends WheelTimer implements IncomingCall {
  readonly ownContext = true;
  readonly hidesUnknownErrors: boolean;
  readonly head: RequestHeader;
  readonly peer: Peer;
  readonly body: Uint8Array;
  readonly arrived: number;
  readonly deadline: number | undefined;
  watcher: CallWatcher | undefined = undefined;
  readonly #answering: Answering;
  readonly #request: { readonly signal: AbortSignal };
  #over = false;
  #aborted: MuonError | undefined;
  #controller: AbortController | undefined;

  /**
   * @param options `request`: its signal is aborted when the caller disconnects. It is read only if the handler uses
   * the call's signal.
   */
  constructor(
    options: {
      readonly head: RequestHeader;
      readonly peer: Peer;
      readonly body: Uint8Array;
      readonly arrived: number;
      readonly deadline: number | undefined;
      readonly request: { readonly signal: AbortSignal };
      readonly answering: Answering;
      readonly fromGoMicro: boolean;
    },
  ) {
    super();
    this.hidesUnknownErrors = !options.fromGoMicro;
    this.head = options.head;
    this.peer = options.peer;
    this.body = options.body;
    this.arrived = options.arrived;
    this.deadline = options.deadline;
    this.#answering = options.answering;
    this.#request = options.request;
  }

  get over(): boolean {
    return this.#over;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#aborted !== undefined) this.#controller.abort(this.#aborted);
      else if (!this.#over) this.#watch();
    }
    return this.#controller.signal;
  }

  get messages(): AsyncIterable<Uint8Array> {
    const { body } = this;
    return (async function* () {
      yield body;
    })();
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return;
    this.#over = true;
    this.#answering.reply(body, trailer);
  }

  send(_body: Uint8Array): Promise<void> | undefined {
    const error = this.#aborted ?? unimplementedStream(this.head.endpoint);
    this.fail(error);
    return rejected(error);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    this.fail(unimplementedStream(this.head.endpoint), trailer);
  }

  fail(error: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return;
    this.#over = true;
    this.#answering.fail(error, trailer);
  }

  /** Called when the deadline has passed. */
  fire(): void {
    if (this.#over) return;
    const error = new MuonError("deadline_exceeded", `not answered within ${this.head.timeout} ms`, {
      id: "muon.mucp",
    });
    this.#stop(error);
  }

  /** Watches for a disconnect of the caller. A runtime may abort the signal also after the response. */
  #watch(): void {
    const { signal } = this.#request;
    if (signal.aborted) this.#leave();
    else signal.addEventListener("abort", () => this.#leave(), { once: true });
  }

  #leave(): void {
    if (this.#over) return;
    this.#stop(new MuonError("canceled", "the caller has disconnected", { id: "muon.mucp" }));
  }

  #stop(error: MuonError): void {
    this.watcher?.ended(error.status, error.detail);
    this.fail(error);
    this.#aborted = error;
    this.#controller?.abort(error);
  }
}

/** Returns the error for a call with a stream. */
export function unimplementedStream(endpoint: string): MuonError {
  return new MuonError(
    "unimplemented",
    `${endpoint} streams, and over Go Micro's HTTP transport muon supports only calls with one input and one output: ` +
      "stream over another transport, as muon's own",
    { id: "muon.mucp" },
  );
}
