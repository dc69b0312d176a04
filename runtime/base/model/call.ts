/**
 * The caller's side of a call: its options, what it returns, and the typed client.
 *
 * @module
 */

import type { Declared } from "./declared_errors.ts";
import type { MuonError } from "./errors.ts";
import type { Decision, Filter, Strategy, Weight } from "./selection.ts";
import type { Returned, Sendable, Settled, WithBlobs } from "../schema/input.ts";
import type { Metadata, MetadataInit } from "./metadata.ts";

/** Options of a call, the second argument of a client's methods. */
export interface CallOptions {
  /**
   * Timeout of the whole call in ms, including retries. For a stream: timeout of the first response.
   *
   * @default {5000; a call that a method makes gets the time that its own caller has left}
   */
  readonly timeout?: number;
  /**
   * Time for the whole call, up to the end of a stream, in ms. This is what gRPC and Connect call a deadline. It
   * replaces `timeout`.
   *
   * @default {a stream that has begun has no time limit}
   */
  readonly totalTimeout?: number;
  /** Cancels the call, also on the server. */
  readonly signal?: AbortSignal;
  /** Metadata that is sent with the call. */
  readonly metadata?: MetadataInit;
  /** Returns metadata that proves who calls. Called for each attempt, when its node is known. */
  readonly credentials?: Credentials;
  /** Maximum number of retries. A call is retried only if that is safe. @default {2} */
  readonly retries?: number;
  /**
   * Sent as `idempotency-key`: 1 to 255 printable ASCII characters. A method with the interceptor `once` runs only for the
   * first call with this key, and later ones get its response.
   *
   * @default {for such a method, a new UUID that all attempts of the call share}
   */
  readonly idempotencyKey?: string;
  /**
   * Address to call directly, without registry and selector: `host:port` for muon.v1, or with a scheme such as
   * `mucp://` for another protocol. With `dns+` before the scheme, as in `dns+grpc://payments:50051`, calls are balanced
   * over all IP addresses of the name.
   */
  readonly address?: string;
  /**
   * `host` or `host:port` that a call with `address` sends as `:authority` or `Host`. With TLS, the server's certificate must
   * have this name. On the edge, or with a `fetch` of your own, such a call fails with `unimplemented`.
   *
   * @default {the host and port of the address}
   */
  readonly authority?: string;
  /** Filters that exclude nodes, in addition to the default filters. */
  readonly filters?: readonly Filter[];
  /** Weights that set how many calls each node gets, in addition to the default weights. */
  readonly weights?: readonly Weight[];
  /** Load balancing strategy: a name, or a strategy of your own. @default {the mesh's `selector`} */
  readonly strategy?: "random" | "roundrobin" | "leastconn" | "p2c" | Strategy;
  /**
   * `false`: ejected nodes may also serve this call. A node is ejected when calls to it fail.
   *
   * @default {ejected nodes are used only if no other node can serve the call}
   */
  readonly ejection?: false;
  /** Called for each attempt with how its node was picked: which nodes were known, and what excluded the others. */
  readonly explain?: (decision: Decision) => void;
  /** Encoding of the input: `application/json`, `application/cbor`, or a content type of the option `codecs`. */
  readonly contentType?: string;
  /** Compresses the input and asks for a compressed output. Only Connect, gRPC and gRPC-Web compress. @default {none} */
  readonly compression?: "gzip";
  /**
   * Over Connect, calls idempotent endpoints with GET, so that HTTP caches can store the response. Inputs that are too
   * long for a URL still use POST.
   *
   * @default {false}
   */
  readonly httpGet?: boolean;
  /** Name of the transport to use. Overrides the preference in the node's record. */
  readonly transport?: string;
}

/**
 * Options of a client: defaults for its calls, and the versions of the service that it supports. Options of a call
 * override them. Metadata is merged by key, and the filters and weights of both apply.
 *
 * @example
 * ```ts
 * const catalog = mesh.client<Catalog>("catalog", { version: "^1.2", timeout: 1_000 });
 * ```
 */
export interface ClientOptions extends Omit<CallOptions, "signal" | "idempotencyKey"> {
  /**
   * Versions of the service that may serve the calls, as a range in npm's syntax: `^1.2`, `1.x`, `>=1.2 <3`. A version that is a
   * name, such as `latest`, matches only itself. A prerelease matches only a range that names one, such as `^2.0.0-0`.
   *
   * @default {any version}
   */
  readonly version?: string;
}

/** A call with a single response. It is sent immediately, not when it is awaited. */
export interface UnaryCall<T> extends Promise<T> {
  /** Headers of the response. Settles when the call does. */
  readonly header: Promise<Metadata>;
  /** Trailers of the response. Settles when the call does. */
  readonly trailer: Promise<Metadata>;
}

/** A stream of values. Leaving the loop cancels the call. */
export interface Stream<T> extends AsyncIterable<T>, AsyncDisposable {
  /** Metadata that the server sent before the first value. */
  readonly header: Promise<Metadata>;
  /** Metadata that the server sent after the last value. */
  readonly trailer: Promise<Metadata>;
  /** Cancels the call, also on the server. */
  cancel(reason?: unknown): void;
}

/** A call that returns a stream. Iterate it directly, or await it to get a {@link Stream}. */
export interface StreamCall<T> extends Stream<T>, PromiseLike<Stream<T>> {}

/** The header that makes the request of a route a call of the browser's client. */
export const TYPED_CALL_HEADER = "muon-call";
/**
 * The white space before the JSON of such a call's output. Unlike a header, it survives every cache.
 */
export const TYPED_OUTPUT_MARK = "\t";

/**
 * Names that a typed client does not use for endpoints. JavaScript and libraries call these members on any object: to
 * await, print or compare it, or to report that an application starts or stops (NestJS, Angular). Use `mesh.call` for
 * an endpoint with such a name.
 */
export const RESERVED_MEMBERS = [
  "then",
  "toJSON",
  "constructor",
  "toString",
  "toLocaleString",
  "valueOf",
  "hasOwnProperty",
  "isPrototypeOf",
  "propertyIsEnumerable",
  "inspect",
  "asymmetricMatch",
  "hasAttribute",
  "onModuleInit",
  "onApplicationBootstrap",
  "onModuleDestroy",
  "beforeApplicationShutdown",
  "onApplicationShutdown",
  "ngOnDestroy",
] as const;

/** Typed client of a service class. It needs only an `import type` of the class. */
export type Client<T> = {
  readonly [K in keyof T as K extends string ? Exclude<K, typeof RESERVED_MEMBERS[number]> : never]: Remote<
    T[K]
  >;
};

/** A service method as the client has it. */
export type Remote<F> = F extends (...parameters: infer A) => infer R
  // Not `F extends () => …`, which also matches a method with an optional input.
  ? A extends [] ? (input?: void, options?: CallOptions) => Result<R>
  : F extends (input: infer P, ctx: never) => unknown
    ? (MayLack<A, Sendable<P>> extends true
      ? (input?: Sendable<P>, options?: CallOptions) => Result<R> & Declared<F, MuonError>
      : (input: WithBlobs<Sendable<P>>, options?: CallOptions) => Result<R> & Declared<F, MuonError>)
  : never
  : never;

/**
 * Whether the input of a method is optional. Without `strictNullChecks`, `undefined` extends every type, so that only
 * `?` and `void` count.
 */
type MayLack<A, P> = [] extends A ? true
  : void extends P ? true
  : undefined extends 0 ? false
  : undefined extends P ? true
  : false;

/** What the client returns for a method that returns `R`. */
export type Result<R> = R extends AsyncIterable<infer X> ? StreamCall<Returned<X>>
  : UnaryCall<Returned<Settled<R>>>;

/** Result of an untyped call. Await it for a single response, or iterate it for a stream. */
export interface UntypedCall<T = unknown> extends UnaryCall<T>, AsyncIterable<T>, AsyncDisposable {
  /** Cancels the call, also on the server. */
  cancel(reason?: unknown): void;
}

/** Options for publishing an event. */
export interface PublishOptions {
  /**
   * Id of the event. Publish it again with the same id if you do not know whether it was published: subscribers see the
   * same `ctx.uniqueEventId`, and can ignore the second one. With `delay` or `at`, the id is the name of a timer, and each
   * publish is a new event.
   *
   * @default {a new UUID}
   */
  readonly id?: string;
  /** Metadata that is sent with the event. */
  readonly metadata?: MetadataInit;
  /**
   * Encoding of the event: `application/json`, a type that ends in `+json`, `application/cbor`, or a content type of the option
   * `codecs`.
   * @default {JSON; also CBOR if JSON would change the event, unless its topic is external}
   */
  readonly contentType?: string;
  /**
   * Headers with their exact names, as `ctx.eventHeaders` has them. `Content-Type`, in any case, chooses the encoding. Names
   * that begin with `Micro-` or `Muon-` are refused, and credentials are left out. On an external topic of RabbitMQ,
   * `correlation_id`, `reply_to`, `type`, `app_id`, `content_encoding` and `priority` also set those properties.
   *
   * @default {none}
   */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Whether the event is a `Uint8Array` that becomes the body as it is, whatever its content type. @default {false} */
  readonly raw?: boolean | undefined;
  /** Whether the record has no value, which says that its `key` was deleted. The event must be `null`. @default {false} */
  readonly tombstone?: boolean | undefined;
  /** Cancels publishing. */
  readonly signal?: AbortSignal;
  /** Events with the same topic and key stay in order. A broker that cannot keep that order refuses the event. */
  readonly key?: string;
  /**
   * Whether to fail with `unavailable` if no subscriber accepts the event. It may then be published again. A broker that
   * cannot count subscribers refuses the event.
   *
   * @default {false}
   */
  readonly required?: boolean;
  /**
   * Publishes the event after this time, in ms. Until then, `cancelEvent` deletes it, and another event for later with the
   * same `id` replaces it. The broker must support it.
   *
   * @default {0}
   */
  readonly delay?: number;
  /** Publishes the event at this time, instead of after a `delay`. A time in the past means now. @default {now} */
  readonly at?: Date;
}

/** Confirmation that a broker accepted an event. */
export interface Receipt {
  /** Id of the event. */
  readonly id: string;
  /**
   * Number of subscribers that the event was delivered to or stored for; a queue counts as one. 0 is an error only with
   * {@link PublishOptions.required}.
   */
  readonly accepted: number;
}

/** Authenticates calls. */
export interface Credentials {
  /** Returns the metadata for one attempt. `address` is where it is sent, `host:port`. */
  (to: { readonly service: string; readonly address: string }): MetadataInit | Promise<MetadataInit>;
  /** Called when a node responds with `unauthenticated`, so that a cached token can be renewed. @default {nothing} */
  refused?(): void;
}

/** The id of the error with which a stop ends the stream of an endless method. */
export const ENDLESS_ID = "muon.endless";
