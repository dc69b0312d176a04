/**
 * What clients and interceptors know of a service: its name and its endpoints.
 *
 * @module
 */

import type { ErrorDeclarations } from "./declared_errors.ts";
import type { AnySchema } from "./schema/schema.ts";

/** Which side of a call streams: neither, the server, the client, or both. */
export type Kind = "unary" | "server" | "client" | "bidi";

/** One endpoint of a service, without what only its server needs. */
export interface Endpoint {
  /** Name on the wire: `Greeter.Hello`. */
  readonly name: string;
  /** Name of the method that implements it: `hello`. */
  readonly member: string;
  /**
   * Set by `@Method({ kind })`, or detected for an async generator. `undefined`: what the caller sends and what the
   * handler returns decide for each call.
   */
  readonly kind?: Kind | undefined;
  /** Schema of the input, or of each item of an input stream. */
  readonly input?: AnySchema | undefined;
  /** Schema of the output, or of each item of an output stream. */
  readonly output?: AnySchema | undefined;
  /** The errors that it declares. @default {none} */
  readonly errors?: ErrorDeclarations | undefined;
  /** Whether running it twice has the same effect as running it once, so that a call may be retried. */
  readonly idempotent: boolean;
  /** Whether it changes nothing. @default {false} */
  readonly readOnly?: boolean | undefined;
  /** Route for callers over plain HTTP: `GET /users/:id`. @default {none} */
  readonly http?: string | undefined;
  /** Timeout of a call in ms, if the service sets one. */
  readonly timeout?: number | undefined;
  /** Description for people and tools. */
  readonly description?: string | undefined;
  /** Metadata of the endpoint in the registry. */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

/**
 * What a client needs of a service's definition. `T` is the type of the implementation; only the compiler uses it.
 */
export interface ServiceContract<T = unknown> {
  /** Name under which it is registered and called. */
  readonly name: string;
  /** Its endpoints. */
  readonly endpoints: readonly Endpoint[];
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~type"?: T;
}
