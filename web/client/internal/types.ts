/**
 * The options and the types of the browser's client.
 *
 * @module
 */

import type { Declared } from "../../../runtime/base/model/declared_errors.ts";
import type { Returned, Sendable, WithBlobs } from "../../../runtime/base/schema/input.ts";
import type { CallError } from "./response.ts";

/** Options of a call, the second argument of a client's methods. */
export interface CallOptions {
  /**
   * Timeout in ms. For a stream, it limits the wait for the first item. The gateway allows a service at most 60 s, or
   * the method's own timeout if that is longer.
   *
   * @default {that of the method, else the gateway's 5 s; none for a stream. A silent connection fails after 60 s}
   */
  readonly timeout?: number | undefined;
  /** Cancels the call, also on the server. @default {none} */
  readonly signal?: AbortSignal | undefined;
  /**
   * Metadata, which is sent as headers. It is merged by key with the client's metadata. A name that would not reach the
   * service, such as `cookie`, is an error.
   *
   * @default {none}
   */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /**
   * 1 to 255 printable ASCII characters. A method with the interceptor `once` runs only for the first call with this key.
   *
   * @default {none}
   */
  readonly idempotencyKey?: string | undefined;
  /**
   * For a method with `resumeBy`: the value of that field in the last item that the page has received, for example
   * before a reload. The stream continues after this item.
   *
   * @default {none: the stream starts from the beginning}
   */
  readonly lastEventId?: string | number | bigint | null | undefined;
}

/** Options of a client. */
export interface ClientOptions extends Pick<CallOptions, "timeout" | "metadata"> {
  /** Address of the gateway, such as `https://api.shop.example` or `/api`. */
  readonly url: string | URL;
  /**
   * A bearer token, or a function that is called for the token before each call. If a call is refused as
   * `unauthenticated`, the function is called once more, with `renew: true`. If it returns another token, and the
   * handler has not run, the call is repeated. The function has 60 s to return.
   *
   * @default {none}
   */
  readonly token?:
    | string
    | ((asked: { readonly renew: boolean }) => string | undefined | PromiseLike<string | undefined>)
    | undefined;
  /**
   * Whether the client fetches the routes of its service from the site, and sends each call as a request to its route.
   * The site needs the handler `typedCalls`. A client of a contract always uses routes.
   *
   * @default {false: each call is `POST /SERVICE/METHOD`}
   */
  readonly routes?: boolean | undefined;
  /**
   * Whether the stream of a method with `endless` or `resumeBy` is opened again after a crash, a lost connection, or
   * the expiry of its token. With `resumeBy`, the method gets the last id; otherwise it starts from the beginning. The
   * loop still ends if the handler ends or refuses the stream, or if no new token is accepted.
   *
   * With `false`, only an endless stream is opened again, and only after a graceful stop.
   *
   * @default {true}
   */
  readonly reconnect?: boolean | undefined;
  /** `include` sends cookies to a gateway of another origin. @default {"same-origin"} */
  readonly credentials?: "omit" | "same-origin" | "include";
  /** Sends the requests. @default {the global `fetch`} */
  readonly fetch?: (request: Request) => Promise<Response>;
}

/**
 * The part of the result of `contract` that the client needs. A `.proto` service has no `methods` and does not fit this
 * type, because its messages need its codec.
 */
export interface NamedContract<T> {
  /** Name of the service. */
  readonly name: string;
  /** The methods of the contract, as they were declared. */
  readonly methods: Readonly<Record<string, object & { readonly output?: NonProtobufSchema | undefined }>>;
  /** Returns the path of a required field that an output lacks. It is for muon's client only. @default {none is missing} */
  readonly "~missingField"?: ((member: string, output: unknown) => string | undefined) | undefined;
  /** The type of the service's methods, for the compiler only. It never has a value. */
  readonly "~type"?: T;
}

/** Any schema except the schema of a protobuf message. */
interface NonProtobufSchema {
  readonly "~standard": unknown;
  readonly "~codec"?: "a page would get the JSON form of this message, and not its generated type";
}

/** The items of a call, which can be read once. Leaving the loop cancels the call. */
export interface Stream<T> extends AsyncIterable<T> {
  /** Cancels the call, also on the server. */
  cancel(): void;
}

/** Typed client of a service class. It needs only an `import type` of the class. */
export type Client<T> = { readonly [K in keyof T & string]: Remote<T[K]> };

/** The client's function for a service method. A method that takes a stream needs `createSocketClient`. */
export type Remote<F> = F extends (...parameters: infer A) => infer R
  ? A extends [] ? (input?: void, options?: CallOptions) => Result<R>
  : F extends (input: infer P, ctx: never) => unknown ? (
      ...parameters: Arguments<A, WithBlobs<Exclude<Sendable<P>, AsyncIterable<unknown>>>>
    ) => Result<R> & Declared<F, CallError>
  : never
  : never;

/** The arguments of a call with the input `P`, for a method with the parameters `A`. */
export type Arguments<A, P> = [] extends A ? [input?: P, options?: CallOptions]
  : undefined extends P ? [input?: P, options?: CallOptions]
  : [input: P, options?: CallOptions];

/** What the client returns for a method that returns `R`. The call is sent at once. */
export type Result<R> = 0 extends 1 & R ? Promise<R>
  : Awaited<R> extends AsyncIterable<infer X> ? Stream<Returned<X>> & PromiseLike<Stream<Returned<X>>>
  : Promise<Returned<Awaited<R>>>;
