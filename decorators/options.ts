/**
 * Options of the decorators.
 *
 * @module
 */

import type { ErrorDeclarations } from "../runtime/model/declared_errors.ts";
import type { Edition } from "../runtime/model/edition.ts";
import type { Kind } from "../runtime/model/endpoint.ts";
import type { Status } from "../runtime/model/errors.ts";
import type { ReadFrom } from "../runtime/model/event.ts";
import type { HttpOptions } from "../runtime/model/http_route.ts";
import type { Interceptor } from "../runtime/model/interceptor.ts";
import type { RetryPolicy } from "../runtime/model/policy.ts";
import type { AnyResource } from "../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../runtime/model/schema/schema.ts";
import type { MaybeSchema } from "./types.ts";

/** Options of `@Service`. */
export interface ServiceOptions {
  /**
   * Turns on the safe defaults of that year, and fails the start where muon would have to guess. Set it in each new service.
   * `muon check` lists what it would change for an existing one. A subclass also has the edition of its base class.
   *
   * @default {none}
   */
  readonly edition?: Edition;
  /** Version of the service. @default {"latest"} */
  readonly version?: string;
  /** Metadata in the records of the service and of its nodes. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * First part of the endpoints' names, converted to PascalCase. Clients that have only the service's type compute it
   * from the service's name, so set another only if all callers know it.
   * @default {the PascalCase of the name's last dotted part}
   */
  readonly handler?: string;
  /** Metadata keys that are copied from an incoming call to the calls that its handler makes. @default {none} */
  readonly forward?: readonly string[];
  /**
   * If a handler's own call gets a response with one of these statuses, and the handler does not catch it, the caller gets
   * that status and text instead of `internal`. @default {none}
   */
  readonly passOn?: readonly Status[];
  /**
   * Run around the calls and streams of all methods, but not around events; the first is the outermost. A subclass also
   * has the interceptors of its base class, outside its own. @default {[]}
   */
  readonly interceptors?: readonly Interceptor[];
  /**
   * Resources that are opened before the service listens. The start fails if one has a wrong setting. If one cannot be
   * reached, the service starts, and `/readyz` responds with 503 until it can. A subclass also has those of its base
   * class.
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
  /** Schema of the input, or of each item of an input stream. @default {none: it takes no input} */
  readonly input?: I;
  /** Schema of the output, or of each item of an output stream. @default {none: it returns nothing} */
  readonly output?: O;
  /**
   * The errors that it declares, by name. Its context needs the type `Context & Throws<typeof errors>`. Typed clients learn the
   * errors from that type, so keep it even if only a layer throws them.
   *
   * @default {none}
   */
  readonly errors?: E;
  /** Second part of the endpoint's name, converted to PascalCase. @default {the name of the member} */
  readonly name?: string;
  /** Whether a second run has no further effect, so that a failed call can be retried. @default {false} */
  readonly idempotent?: boolean;
  /**
   * Whether it changes nothing. Tools can then call it without asking, and it is `idempotent`.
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
   * `unary`, or which side sends a stream: `server`, `client`, or both, `bidi`. It is checked against the signature. Without it,
   * tools and clients without muon cannot see that a method which is no async generator uses a stream.
   *
   * @default {"server" for an async generator, else each call shows it}
   */
  readonly kind?: K;
  /**
   * Whether its stream never ends by itself, as live prices. A stop then ends the stream at once, and its reader calls the
   * method again. Without `resumeBy`, the method starts from the beginning.
   *
   * @default {false: a stop waits for the stream, up to `stopTimeout`}
   */
  readonly endless?: boolean;
  /**
   * Whether its route sends the stream as the APIs of language models do: as server-sent events whatever `Accept` says, with
   * `data: [DONE]` at the end. The data of an error also has `type: "error"` and `errorText`. The AI SDK's `useChat` reads
   * such a route.
   *
   * @default {false: `Accept` chooses between JSON lines and server-sent events}
   */
  readonly serverSentEvents?: boolean;
  /**
   * The field of an item that is its id: a string, a number or a bigint. A reader that connects again sends the last id that it
   * has received. The method reads it with `lastEventIdOf(ctx)`, and must continue after that item. muon stores nothing.
   *
   * @default {none: a stream that is opened again starts from the beginning}
   */
  readonly resumeBy?: string;
  /** Timeout of a call in ms, if the caller sets none. @default {the caller's} */
  readonly timeout?: number;
  /** Description for people and tools. @default {none} */
  readonly description?: string;
  /** Metadata in the endpoint's record. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Run around its calls and streams, inside those of `@Service`; the first is the outermost. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
}

/** Options of `@Subscribe`. */
export interface SubscribeTopicOptions {
  /** Group of subscribers; only one of them receives each event. @default {none: every node receives every event} */
  readonly queue?: string;
  /** Says that every node receives every event. With the edition, a subscription needs this or a `queue`. @default {false} */
  readonly everyNode?: boolean;
  /**
   * Requires a broker that keeps events while no subscriber of the queue is running; with another broker, the start fails. A
   * broker that stores events keeps those of every queue, also without this option. `nsq` does not count as such a broker.
   *
   * @default {false; with the edition, true for a queue}
   */
  readonly durable?: boolean;
  /**
   * Maximum number of events handled at the same time. Methods with the same topic and queue use the lowest of their values.
   *
   * @default {the broker's: 64}
   */
  readonly concurrency?: number;
  /**
   * Timeout for handling one event, in ms; `Infinity`: no limit. When it expires, `ctx.signal` is aborted, and the
   * delivery has failed. It is retried as if the handler had thrown an error. Without a limit, handlers that never end can
   * block the subscription.
   *
   * @default {300_000}
   */
  readonly timeout?: number;
  /**
   * Redelivery after the handler failed, such as `{ attempts: 20, backoff: 1_000, maxBackoff: 60_000 }`. The delays, in ms,
   * double from `backoff` up to `maxBackoff`. Each is shortened at random by up to half. Methods with the same topic and queue
   * use the highest of their values.
   *
   * @default {`eventRetry` of the service, else the broker's}
   */
  readonly retry?: Partial<RetryPolicy>;
  /**
   * Where a new queue starts: `"first"` delivers all events that the broker has kept. A subscription without a queue
   * starts there each time the service starts. The broker must keep events.
   *
   * @default {"new"}
   */
  readonly from?: ReadFrom;
  /** Run around the handler; the first is the outermost. Those of `@Service` do not run for events. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
}

/** Options of `@Subscribe` for a topic given by its name. */
export interface SubscribeNameOptions<S extends StandardSchemaV1> extends SubscribeTopicOptions {
  /** Schema of the events. @default {none: an event is `unknown`} */
  readonly input: S;
}
