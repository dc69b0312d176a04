/**
 * What clients and interceptors know of a service: its name and its endpoints.
 *
 * @module
 */

import type { ErrorDeclarations } from "./declared_errors.ts";
import type { AnySchema } from "../schema/schema.ts";

/** Which side of a call streams: neither, the server, the client, or both. */
export type Kind = "unary" | "server" | "client" | "bidi";

/** One endpoint of a service, as clients see it. The fields that only the server needs are left out. */
export interface Endpoint {
  /** Name on the wire: `Greeter.Hello`. */
  readonly name: string;
  /** Name of the method that implements it: `hello`. */
  readonly member: string;
  /**
   * Which side streams. It is set by `@Method({ kind })`, or detected for an async generator. If it is `undefined`,
   * each call's kind depends on what the caller sends and what the handler returns.
   */
  readonly kind?: Kind | undefined;
  /** Schema of the input, or of each item of an input stream. */
  readonly input?: AnySchema | undefined;
  /** Schema of the output, or of each item of an output stream. */
  readonly output?: AnySchema | undefined;
  /** The errors that the method declares. @default {none} */
  readonly errors?: ErrorDeclarations | undefined;
  /** Whether running the method twice has the same effect as running it once, so that a call may be retried. */
  readonly idempotent: boolean;
  /** Whether the method changes no state. @default {false} */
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
  /** The name under which the service is registered and called. */
  readonly name: string;
  /** The endpoints of the service. */
  readonly endpoints: readonly Endpoint[];
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~type"?: T;
}
