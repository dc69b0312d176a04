/**
 * Transport: carries calls between two processes. Both sides of a connection may call the other.
 *
 * This is the interface that muon.v1 needs to be fast. To write a transport, use `transportOverSockets` or
 * `transportOverRequests`, which create one from a few functions.
 *
 * @module
 */

import type { Kind } from "../base/model/endpoint.ts";
import type { MuonError, Status } from "../base/model/errors.ts";
import type { Peer, Protocol } from "../base/http/host.ts";
import type { Metadata } from "../base/model/metadata.ts";
import type { Node } from "../base/model/record/record.ts";
import type { Traced } from "../base/model/trace.ts";
import type { Marshal, PackingLimits } from "../codec/codec.ts";
import type { UploadSource } from "./upload.ts";

/** What a call sends before its input. */
export interface RequestHeader {
  /** Service that is called. */
  readonly service: string;
  /** Protobuf package of the service. gRPC and Connect send it instead of the name. @default {service} */
  readonly package?: string | undefined;
  /** Endpoint that is called. */
  readonly endpoint: string;
  /** Metadata of the call. */
  readonly metadata: Metadata;
  /** Encoding of input and output. */
  readonly contentType: string;
  /** How long the caller waits for the response, or the first message of a stream, in ms; 0: no limit. */
  readonly timeout: number;
  /** Whether the call may safely run twice. */
  readonly idempotent: boolean;
  /** Whether the call is only for an idempotent endpoint, as HTTP's GET. @default {false} */
  readonly idempotentOnly?: boolean;
  /** Whether the timeout limits the whole call, up to the end of a stream. The client enforces it. @default {false} */
  readonly totalTimeout?: boolean;
  /** Compression of the input, if the protocol has it. @default {none} */
  readonly compression?: "gzip" | undefined;
  /** Which side streams, if the caller knows. */
  readonly kind?: Kind | undefined;
  /** The namespaces in which the call may run, separated by commas; `-` stands for none. The realm of the wanted node may follow. @default {all} */
  readonly namespaces?: string | undefined;
}

/**
 * Receives the response to a call with one input. Either `reply` or `fail` is called, once, after
 * {@link Connection.unary} has returned. It is an object instead of a promise so that a call allocates less.
 */
export interface ReplySink {
  /** Trace of the call, if {@link Connection.derivesTrace} is set and its metadata has none. */
  readonly trace?: Traced | undefined;
  /** Deadline of the response, in ms on the steady clock. @default {none} */
  readonly deadline?: number | undefined;
  /** Whether the sink ends the call at its deadline itself. @default {false} */
  readonly timed?: boolean;
  /** Headers of a single response. The connection sets them before it calls `reply`. @default {none} */
  header?: Metadata;
  /**
   * The response arrived: `body` is the output, or `undefined` if it is a `stream`. The receiver may keep the bytes.
   * `at` is when it arrived, in ms on the steady clock, if the connection knows.
   */
  reply(body: Uint8Array | undefined, trailer: Metadata, stream: ClientStream | undefined, at?: number): void;
  /** The call failed. The error has the headers and trailers that arrived. */
  fail(error: MuonError): void;
  /**
   * Called again and again while the call waits at a silent connection. The receiver may cancel the call.
   *
   * @param mayHaveRun Whether the whole input was sent.
   * @default {the call waits}
   */
  stranded?(finding: Finding, mayHaveRun: boolean): void;
}

/**
 * Why a connection is silent. `gone`: its host accepts no connections. `cut_off`: its node is alive, and reads nothing
 * from it. `unknown`: the node may only be busy.
 */
export type Finding = "unknown" | "gone" | "cut_off";

/** A time in which calls wait, and the peer does not even answer a ping. */
export interface Silence {
  /** Aborted when the peer sends something, or the connection is closed. */
  readonly ended: AbortSignal;
  /** Time in which a peer that is not blocked answers, in ms. */
  readonly answerTime: number;
  /**
   * Asks the peer of a second connection to the same address about the silent one. Resolves with `cut_off` if it reads
   * nothing from that, with `unknown` if it is another process, and with `undefined` if the second connection is closed.
   * Goes on asking while the peer reads, and rejects when the silence ends.
   */
  compareWith(second: Connection): Promise<Finding | undefined>;
  /** Passes a finding to the {@link ReplySink.stranded} of each call that waits for its response. */
  report(finding: Finding): void;
  /** Ends the calls that are not sent yet, so that the client makes them over the next connection. */
  moveUnsent(): void;
}

/** A call that was sent. */
export interface CallHandle {
  /**
   * The call's `traceparent`, if its metadata has none and the connection {@link Connection.derivesTrace | derives} it.
   */
  readonly traceparent?: string | undefined;
  /** Ends the call on both sides, and passes the error to its sink immediately. Does nothing if the call is over. */
  cancel(error: MuonError): void;
}

/** The client's side of a call that has a stream. */
export interface ClientStream {
  /** As {@link CallHandle.traceparent}. */
  readonly traceparent?: string | undefined;
  /**
   * Sends a message. If it returns a promise, wait for it before you send more; it rejects with the call's error. After
   * that the bytes may be reused.
   */
  send(body: Uint8Array): Promise<void> | undefined;
  /**
   * Resolves when the call has left the connection's queue, and rejects with its error. Until then the client reads
   * nothing of the input, so that it can make the call again. @default {calls do not wait}
   */
  readonly started?: Promise<void> | undefined;
  /** Ends the input. */
  end(trailer?: Metadata): void;
  /** Ends the call on both sides. Does nothing if the call is over. */
  cancel(error?: MuonError): void;
  /** Metadata that comes before the first message. */
  readonly header: Promise<Metadata>;
  /**
   * The output; a single value is a stream of one message. Throws the call's error. Leaving the loop cancels the call.
   */
  readonly messages: AsyncIterable<Uint8Array>;
  /** Metadata that comes after the last message. Rejects with the call's error. */
  readonly trailer: Promise<Metadata>;
  /** Whether the output is a stream or a single value. Resolves with the first message. */
  readonly streaming: Promise<boolean>;
}

/** Is notified when an incoming call ends early. */
export interface CallWatcher {
  /**
   * The call ended before it had a response.
   *
   * @param status `canceled` if the caller canceled it or disconnected, `deadline_exceeded` after its deadline, or
   * another reason.
   * @param detail The reason in words.
   */
  ended(status: Status, detail: string): void;
  /** The headers of the response that the handler has set so far, for a transport that sends them early. */
  readonly header?: Metadata;
}

/** A call that a transport refused. */
export interface RefusedCall extends Pick<RequestHeader, "service" | "endpoint"> {
  /** Who called. */
  readonly peer: Peer;
  /** The error that the caller gets. */
  readonly error: MuonError;
  /** Its `traceparent`, if it is known. */
  readonly traceparent?: string | undefined;
}

/** The server's side of a call. One of `reply`, `end` and `fail` ends it. */
export interface IncomingCall {
  /** What the caller sent before the input. */
  readonly head: RequestHeader;
  /** Who calls. */
  readonly peer: Peer;
  /** Its `traceparent`, if its metadata has none and both sides derive the same. @default {the server creates one} */
  readonly traceparent?: string | undefined;
  /** Whether that trace is sampled. @default {the server decides, as the trace begins there} */
  readonly sampled?: boolean | undefined;
  /** The input; `undefined` if it is a stream: then read `messages`. */
  readonly body: Uint8Array | undefined;
  /** @internal The input as a value that JSON would not change, so that `body` need not be decoded. @default {none} */
  readonly fields?: object | undefined;
  /** @internal The bytes of an upload, if they arrive apart from the other fields. @default {they follow in `messages`} */
  readonly upload?: UploadSource | undefined;
  /** @internal Whether its span belongs below the span of the request that has carried it. @default {false} */
  readonly joinsRequestSpan?: boolean;
  /** Whether a single value also arrives as a stream, as in Connect's streams. @default {false} */
  readonly alwaysStream?: boolean;
  /** Whether the protocol sends even unary calls as streams, as gRPC-Web does. @default {false} */
  readonly unaryAsStream?: boolean;
  /** The messages of an input stream. Reading lets the caller send more. */
  readonly messages: AsyncIterable<Uint8Array>;
  /** Whether to hide the text of errors that are not a `MuonError`, because anyone may call. @default {false} */
  readonly hidesUnknownErrors?: boolean;
  /** Whether it has arrived over gRPC. @default {false} */
  readonly isGrpc?: boolean;
  /** Reads the input and writes the output. @default {the codec of the content type} */
  readonly marshal?: Marshal | undefined;
  /** Set by muon.v1 if the content type is packed CBOR. @default {that content type is refused} */
  readonly packing?: PackingLimits | undefined;
  /**
   * Whether the call arrives in an async context of its own, as a request to an HTTP server does. Otherwise the server
   * runs it in the context in which the service was started.
   *
   * @default {false}
   */
  readonly ownContext?: boolean;
  /** When it arrived, in ms on the steady clock. @default {when the server gets it} */
  readonly arrived?: number;
  /** Writes its trace in binary: trace id, parent id and flags. Returns whether it is known. */
  writeTrace?(into: Uint8Array): boolean;
  /** Deadline, in ms on the steady clock; `undefined`: none, or the response is a stream that has begun. */
  readonly deadline: number | undefined;
  /** Aborted when the caller cancels or disconnects, or the deadline has passed. */
  readonly signal: AbortSignal;
  /** Is notified when the call ends early. The server sets it. */
  watcher?: CallWatcher | undefined;
  /** Whether the call is over: a response would be dropped. */
  readonly over: boolean;
  /**
   * Sets the headers of the response. Called at most once, just before the first `send`, `reply`, `end` or `fail`, and
   * only if there are any. If they cannot be sent, the transport fails the call.
   *
   * @default {the server sends them as trailers}
   */
  header?(metadata: Metadata): void;
  /**
   * Sends a single value, and ends the call. Do not change the bytes after that: they may still wait to be sent.
   */
  reply(body: Uint8Array, trailer?: Metadata): void;
  /** The same with text, if the transport sends text. */
  replyText?(body: string, trailer?: Metadata): void;
  /** Tells the caller that the output is a stream, before its first message. Gets the headers that are set so far. */
  begin?(header?: Metadata): void;
  /** Sends a message of an output stream, as {@link ClientStream.send}. */
  send(body: Uint8Array): Promise<void> | undefined;
  /** Ends an output stream. */
  end(trailer?: Metadata): void;
  /** Ends the call with an error. */
  fail(error: MuonError, trailer?: Metadata): void;
}

/** Handles incoming calls. It must not throw. */
export interface CallHandler {
  (call: IncomingCall): void;
  /** Whether this process serves a service; with `handler`, that handler of it. @default {not known} */
  serves?(service: string, handler?: string): boolean;
  /** Whether the input of an endpoint is a stream; `undefined` if there is no such endpoint. @default {not known} */
  takesStream?(service: string, endpoint: string): boolean | undefined;
  /** Whether an endpoint runs only once for each idempotency key. @default {no endpoint does} */
  honoursKeys?(service: string, endpoint: string): boolean;
  /** The namespace of this process; `-` if it is in none. @default {it names none, and runs the calls of all} */
  readonly namespace?: string | undefined;
  /** The hashes that identify the registry of this process, each after a `~`, with commas between them. @default {it runs the calls of all} */
  readonly realm?: string | undefined;
  /** Counts and logs a call that the transport refused. */
  refused?(call: RefusedCall): void;
}

/** A connection to a node, for calls in both directions. Disposing it fails its calls with `unavailable`. */
export interface Connection extends AsyncDisposable {
  /** The other side. */
  readonly peer: Peer;
  /**
   * Whether both sides derive the trace of a call from the connection if its metadata has no `traceparent`. Otherwise
   * the client adds a `traceparent` to the metadata of each call.
   *
   * @default {false}
   */
  readonly derivesTrace?: boolean;
  /** Whether the other side has said that it runs muon, so that it may be asked about its methods. @default {false} */
  readonly isMuon?: boolean;
  /** Whether its protocol is gRPC. @default {false} */
  readonly isGrpc?: boolean;
  /** Whether all calls reach the same process, even through a proxy. @default {false} */
  readonly reachesOneProcess?: boolean;
  /** How many calls of this side are not over. */
  readonly inflight: number;
  /**
   * The share of its room for calls that is taken. From 1 on, further calls would wait, so the client opens extra
   * connections to the node.
   *
   * @default {0: all calls use this connection}
   */
  readonly load?: number;
  /** Resolves when the other side has told its limits, or the connection is closed. @default {`dial` waits for that} */
  readonly greeting?: Promise<void>;
  /** Whether new calls can be made. False after the other side began to shut down, or the connection was closed. */
  readonly accepting: boolean;
  /** Whether the other side has announced that it stops. It stays so after the close. @default {false} */
  readonly peerStops?: boolean;
  /** Whether a {@link Silence} lasts. @default {false} */
  readonly silent?: boolean;
  /**
   * Whether the other side has taken a call that was made at least a second ago, and still reacts.
   *
   * @default {the protocol does not report that}
   */
  hasAccepted?(call: CallHandle | ClientStream): boolean;
  /** Sets the function that is called when a {@link Silence} begins. @default {the connection notices none} */
  onSilence?(listener: (silence: Silence) => void): void;
  /** Resolves when the connection is closed; with an error if it broke. */
  readonly closed: Promise<MuonError | undefined>;
  /**
   * Content type of inputs if neither the call nor the client's options set one. The other side can read it.
   *
   * @default {the client's own, "application/cbor"}
   */
  readonly contentType?: string;
  /** Set by muon.v1 once the other side has offered packed CBOR. @default {CBOR is not packed} */
  readonly packing?: PackingLimits | undefined;
  /**
   * Makes a call with one input. It does not throw: errors go to the sink. Do not change the bytes after that: they
   * may still wait to be sent.
   */
  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle;
  /** Makes a call with a stream of inputs. */
  open(head: RequestHeader, signal?: AbortSignal): ClientStream;
  /** Tells the other side to make no more calls. Resolves when all are over, or at the signal. */
  drain(signal?: AbortSignal): Promise<void>;
}

/** Options of {@link Transport.dial}. */
export interface DialOptions {
  /** Ends the attempt. */
  readonly signal?: AbortSignal | undefined;
  /** Handles the calls that the other side makes over this connection. @default {they fail with `unimplemented`} */
  readonly accept?: CallHandler | undefined;
  /** Returns headers for each HTTP request to the node. It gets the request, if the transport sends it with `fetch`. Transports that make none ignore it. @default {none} */
  readonly headers?:
    | ((request?: RequestInit & { readonly url: string }) => Promise<Readonly<Record<string, string>>>)
    | undefined;
  /** Set if the connection is opened because of the {@link Connection.load | load} of another. @default {it is the first} */
  readonly extra?: ExtraDial | undefined;
}

/** Why an extra connection to a node is opened. */
export interface ExtraDial {
  /** The first connection to the node. Both may share a limit of memory. */
  readonly beside: Connection;
  /** Whether it is for a method that is known to stream. */
  readonly streams: boolean;
}

/** Options of {@link Transport.listen}. */
export interface ListenOptions {
  /** Where to listen, in the transport's own form. */
  readonly address?: string;
}

/** Listens for connections. Disposing it closes them. */
export interface Listener extends AsyncDisposable {
  /** Address for the node's record. */
  readonly address: string;
  /** Refuses new calls. Resolves when all others are over, or at the signal. */
  drain(signal: AbortSignal): Promise<void>;
}

/** A protocol on the shared port that can be drained. */
export interface ServedProtocol extends Protocol {
  /** Refuses new calls. Resolves when all others are over, or at the signal. */
  drain(signal: AbortSignal): Promise<void>;
}

/** Carries calls. It has `protocol` if it shares the service's port, or `listen` if it has an address of its own. */
export interface Transport {
  /** Name for `--transport`. */
  readonly name: string;
  /** Whether this transport can reach a node, according to the node's record. */
  speaks(node: Node): boolean;
  /** Connects to a node. */
  dial(node: Node, options?: DialOptions): Promise<Connection>;
  /**
   * Whether the client may dial a node while another attempt or connection is open, and when no call asks for it. Only
   * then does it examine silent connections, and repeat a connect that hangs.
   *
   * @default {false}
   */
  readonly dialsFreely?: boolean;
  /**
   * Resolves if the node's host accepts a connection, as its kernel does even while the node is blocked.
   *
   * @default {a host that is gone cannot be told from a node that is busy}
   */
  knock?: ((node: Node, signal: AbortSignal) => Promise<void>) | undefined;
  /** Serves it on the shared port. */
  protocol?(accept: CallHandler): ServedProtocol;
  /** Listens on an address of its own. */
  listen?(accept: CallHandler, options?: ListenOptions): Promise<Listener>;
}
