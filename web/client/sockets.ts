/**
 * A typed client for browsers that calls methods which take a stream, each over a WebSocket.
 *
 * @module
 */

import { RESERVED_MEMBERS } from "../../runtime/base/model/call.ts";
import type { Declared } from "../../runtime/base/model/declared_errors.ts";
import type { Returned, Sendable } from "../../runtime/base/schema/input.ts";
import { checkOptions } from "./internal/options.ts";
import type { CallError } from "./internal/response.ts";
import type { RouteList } from "./internal/route_calls.ts";
import { SocketCall } from "./internal/socket_call.ts";
import { createTokenSource } from "./internal/tokens.ts";
import type { CallOptions, ClientOptions, NamedContract, Stream } from "./internal/types.ts";

/** Options of {@link createSocketClient}. `credentials` and `fetch` apply only to the request for the routes. */
export interface SocketClientOptions
  extends Pick<ClientOptions, "url" | "token" | "routes" | "credentials" | "fetch"> {
  /**
   * Whether the socket of an endless method is opened again after a deployment, a crash, a lost connection, or the
   * expiry of its token. The method then starts from the beginning, with the first item of the call. Items that were in
   * transit when the connection broke are lost. The loop still ends if the handler ends or refuses the call.
   *
   * @default {false: the loop throws}
   */
  readonly reconnect?: boolean | undefined;
}

/** A running call. A loop over it reads the outputs, and leaving that loop cancels the call. */
export interface Socket<Input, Output, Ended = void> extends Stream<Output> {
  /**
   * Sends an item of the input. The item waits while the socket is not open.
   *
   * @throws {CallError} If the item cannot be sent, 64 MiB already wait to be sent, or the call or its input has ended.
   */
  send(item: Input): void;
  /** Ends the input. If the method returns one output, resolves with that output. */
  end(): Ended;
}

/** Typed client for those methods of a service class that take a stream. */
export type SocketClient<T> = {
  readonly [K in keyof T & string as [SocketMethod<T[K]>] extends [never] ? never : K]: SocketMethod<T[K]>;
};

/**
 * The client's function for a method that takes a stream. Its argument is the first item of the input, which supplies
 * the path parameters of the method's route.
 */
export type SocketMethod<F> = F extends (input: infer P, ctx: never) => infer R
  ? Sendable<P> extends AsyncIterable<infer Input> ? (first?: Input, options?: Pick<CallOptions, "signal">) =>
      & (Awaited<R> extends AsyncIterable<infer Output> ? Socket<Input, Returned<Output>>
        : Socket<Input, Returned<Awaited<R>>, Promise<Returned<Awaited<R>>> & Declared<F, CallError>>)
      & Declared<F, CallError>
  : never
  : never;

/**
 * Creates a client from the contract of a service.
 *
 * @example
 * ```ts
 * const room = createSocketClient(Chat, { url: "/api" }).live({ room: "tea" });
 * room.send({ room: "tea", text: "Hello" });
 * for await (const { text } of room) console.log(text);
 * ```
 */
export function createSocketClient<T>(
  contract: NamedContract<T>,
  options: SocketClientOptions,
): SocketClient<T>;
/**
 * Creates a client of a service. Each call opens a WebSocket at once.
 *
 * @param service Name of the service.
 * @throws {TypeError} If the name or the URL is missing, or an option is unknown.
 */
export function createSocketClient<T>(service: string, options: SocketClientOptions): SocketClient<T>;
export function createSocketClient<T>(
  named: string | NamedContract<T>,
  options: SocketClientOptions,
): SocketClient<T> {
  const contract = typeof named === "object" && named?.methods ? named : undefined;
  const service = contract?.name ?? named;
  if (typeof service !== "string" || !options?.url) {
    throw new TypeError(
      `createSocketClient needs a service and a URL, as createSocketClient("chat", { url: "/api" })`,
    );
  }
  checkOptions(options, ["url", "token", "routes", "reconnect", "credentials", "fetch"]);
  const client = {
    ...options,
    url: `${options.url}`.replace(/\/$/, ""),
    declared: contract?.methods as RouteList | undefined,
    token: createTokenSource(options),
  };
  return new Proxy({} as Record<PropertyKey, unknown>, {
    get: (proxyTarget, method) =>
      typeof method !== "string" || (RESERVED_MEMBERS as readonly string[]).includes(method)
        ? proxyTarget[method]
        : (first: unknown, callOptions: Pick<CallOptions, "signal"> = {}) => {
          checkOptions(callOptions, ["signal"]);
          return new SocketCall(client, { named: { service, method }, first, signal: callOptions?.signal });
        },
  }) as SocketClient<T>;
}

// This empty export makes the compiler load the types that users' declaration files need for inferred types.
export type {} from "./inferred.ts";
