/**
 * Options of the decorators.
 *
 * @module
 */

import type { SubscriptionDefinition } from "../runtime/base/model/definition.ts";
import type { ErrorDeclarations } from "../runtime/base/model/declared_errors.ts";
import type { Kind } from "../runtime/base/model/endpoint.ts";
import type { Status } from "../runtime/base/model/errors.ts";
import type { HttpOptions } from "../runtime/base/model/http_route.ts";
import type { Interceptor } from "../runtime/base/model/interceptor.ts";
import type { AnyResource } from "../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../runtime/base/schema/schema.ts";
import type { MaybeSchema } from "./types.ts";

/** Options of `@Service`. */
export interface ServiceOptions {
  /** Version of the service. @default {"latest"} */
  readonly version?: string;
  /** Metadata that is added to the registry records of the service and of its nodes. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * First part of the endpoints' names, converted to PascalCase. Clients that have only the service's type derive this
   * part from the service's name, so set a different value only if all callers know it.
   * @default {the PascalCase of the name's last dotted part}
   */
  readonly handler?: string;
  /** Metadata keys that are copied from an incoming call to the calls that its handler makes. @default {none} */
  readonly forward?: readonly string[];
  /**
   * Error statuses that are passed on to the caller. If a call that a handler makes gets a response with one of these
   * statuses, and the handler does not catch the error, the handler's caller gets that status and text instead of
   * `internal`. @default {none}
   */
  readonly passOn?: readonly Status[];
  /**
   * Interceptors that run around the calls and streams of all methods, but not around events; the first is the
   * outermost. A subclass inherits the interceptors of its base class, which run outside its own. @default {[]}
   */
  readonly interceptors?: readonly Interceptor[];
  /**
   * Resources that are opened before the service listens. The start fails if a resource has a wrong setting. If a
   * resource cannot be reached, the service starts, and `/readyz` responds with 503 until the resource is reachable. A
   * subclass inherits the resources of its base class.
   *
   * @default {[]: a resource is opened when it is first used}
   */
  readonly uses?: readonly AnyResource[];
}

/** Options of `@Method`. */
export interface MethodOptions<
  I extends MaybeSchema = MaybeSchema,
  O extends MaybeSchema = MaybeSchema,
  K extends Kind | undefined = Kind | undefined,
  E extends ErrorDeclarations | undefined = ErrorDeclarations | undefined,
> extends HttpOptions {
  /** Schema of the input, or of each item of an input stream. @default {none: the method takes no input} */
  readonly input?: I;
  /** Schema of the output, or of each item of an output stream. @default {none: the method returns nothing} */
  readonly output?: O;
  /**
   * The errors that the method declares, by name. Its context parameter needs the type `Context & Throws<typeof
   * errors>`. Typed clients learn the errors from that type, so keep the type even if only a layer around the method
   * throws them.
   *
   * @default {none}
   */
  readonly errors?: E;
  /** Second part of the endpoint's name, converted to PascalCase. @default {the name of the member} */
  readonly name?: string;
  /** Whether a second run has no further effect, so that a failed call can be retried. @default {false} */
  readonly idempotent?: boolean;
  /**
   * Whether the method changes nothing. Such a method is also `idempotent`, and tools can call it without asking for
   * confirmation.
   *
   * @default {true for `http: "GET …"`, else false}
   */
  readonly readOnly?: boolean;
  /**
   * Route for callers over plain HTTP, such as `GET /users/:id`. Each parameter is a field of the input; the query and the
   * body have the other fields. The service's `publicAddress` and `muon api` serve it.
   *
   * @default {none}
   */
  readonly http?: string;
  /**
   * `unary`, or which side sends a stream: `server`, `client`, or `bidi` for both. The value is checked against the
   * method's signature. Without this option, tools and clients without muon recognize a streaming method only if it is
   * an async generator.
   *
   * @default {"server" for an async generator; otherwise each call shows its own kind}
   */
  readonly kind?: K;
  /**
   * Whether the output stream never ends by itself, such as a feed of live prices. When the service stops, it ends such
   * a stream at once. The reader then calls the method again, as it does after a lost connection. Without `resumeBy`,
   * the new stream starts from the beginning.
   *
   * @default {false: a stop waits for the stream, up to `stopTimeout`}
   */
  readonly endless?: boolean;
  /**
   * Whether the method's route sends the stream in the format of language model APIs: always as server-sent events,
   * regardless of `Accept`, and with `data: [DONE]` at the end. The data of an error also has `type: "error"` and
   * `errorText`. The AI SDK's `useChat` can read such a route.
   *
   * @default {false: `Accept` chooses between JSON lines and server-sent events}
   */
  readonly serverSentEvents?: boolean;
  /**
   * Name of the field that holds the id of each stream item: a string, a number or a bigint. A reader that reconnects
   * sends the last id that it has received. The method reads that id with `lastEventIdOf(ctx)`, and must continue after
   * that item. muon stores nothing.
   *
   * @default {none: a stream that is opened again starts from the beginning}
   */
  readonly resumeBy?: string;
  /** Timeout of a call in ms, if the caller sets none. @default {the caller's default timeout} */
  readonly timeout?: number;
  /** Description for people and tools. @default {none} */
  readonly description?: string;
  /** Metadata that is added to the endpoint's record in the registry. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * Interceptors that run around the method's calls and streams, inside those of `@Service`; the first is the
   * outermost. @default {[]}
   */
  readonly interceptors?: readonly Interceptor[];
}

/** Options of `@Subscribe`. */
export type SubscribeTopicOptions = Pick<
  SubscriptionDefinition,
  | "queue"
  | "everyNode"
  | "sharedQueue"
  | "durable"
  | "concurrency"
  | "timeout"
  | "retry"
  | "from"
  | "interceptors"
>;

/** Options of `@Subscribe` for a topic given by its name. */
export interface SubscribeNameOptions<S extends StandardSchemaV1> extends SubscribeTopicOptions {
  /** Schema of the events. @default {none: an event is `unknown`} */
  readonly input: S;
}
