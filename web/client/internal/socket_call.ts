/**
 * A call of a method that takes a stream. The call may use several WebSockets in sequence: it opens a new socket after
 * its token was renewed, and after an interruption.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { LinkedList } from "../../../runtime/base/util/linked_list.ts";
import { type OpenedResponse, openWithReconnect } from "./reopen.ts";
import {
  abortError,
  buildOrRefuse,
  CallError,
  readResponseValues,
  silenceError,
  withHints,
} from "./response.ts";
import type { RouteList } from "./route_calls.ts";
import { ROUTES_PATH } from "../route_protocol.ts";
import { type MethodName, routeRequest } from "./route_request.ts";
import { withSilenceTimeout } from "../silence.ts";
import { runSocket } from "./socket_connection.ts";
import { tag } from "../tagged_json.ts";
import type { CallToken } from "./tokens.ts";
import type { ClientOptions, Stream } from "./types.ts";

/** The settings that all calls of one socket client share. */
export interface SocketClientState
  extends Pick<ClientOptions, "routes" | "reconnect" | "credentials" | "fetch"> {
  /** The URL, without a slash at its end. */
  readonly url: string;
  /** The routes of the contract, if the client has one. */
  readonly declared: RouteList | undefined;
  /** Returns the token of a call. */
  readonly token: (whenStopped: Promise<never>) => CallToken;
}

/** The arguments with which a page starts a call. */
export interface SocketRequest {
  readonly named: MethodName;
  /** The first item of the input. @default {the call begins without an item} */
  readonly first: unknown;
  readonly signal: AbortSignal | undefined;
}

/** The message that ends the input. */
const END_OF_INPUT = "";
/**
 * The size at which a buffer takes no further message, in characters of JSON. It equals the site's default limit for
 * unread messages. A limit is needed because a page cannot pause a WebSocket.
 */
const MAX_BUFFER_SIZE = 67_108_864;
/** What a buffered message counts in addition to its length, so that tiny messages have a bound too. */
const MESSAGE_OVERHEAD = 64;

/** A running call. Its socket opens at once. */
export class SocketCall implements Stream<unknown> {
  readonly #client: SocketClientState;
  readonly #methodName: MethodName;
  /** Aborted when the call is over. Its reason is the error that later calls of `send` throw. */
  readonly #endController = new AbortController();
  /** Resolves when the method has ended, and rejects with the error of the call. */
  readonly #result: Promise<void>;
  readonly #outputs = new LinkedList<{ readonly output: unknown; readonly size: number }>();
  #outputsSize = 0;
  /** Messages that wait for a socket. */
  #unsentMessages: string[] = [];
  #unsentSize = 0;
  /**
   * Messages that were sent before the handler was known to be running. They are sent again if the site reports that
   * the handler has not run.
   */
  #unconfirmedMessages: string[] | undefined;
  #unconfirmedSize = 0;
  /** The current socket. It is set only after the site has admitted the call. */
  #socket: WebSocket | undefined;
  /** The token of the last socket, if `reconnect` may reopen that socket. */
  #reconnectToken: CallToken | undefined;
  #hasOneOutput = false;
  #isInputEnded = false;
  /** Wakes the loop that waits for an output. */
  #wakeReader: (() => void) | undefined;

  constructor(client: SocketClientState, { named, first, signal }: SocketRequest) {
    this.#client = client;
    this.#methodName = named;
    const { signal: endedSignal } = this.#endController;
    const onAbort = (): void => this.#stop(abortError(signal!));
    signal?.addEventListener("abort", onAbort, { signal: endedSignal });
    endedSignal.addEventListener("abort", () => this.#wakeReader?.());
    const whenStopped = new Promise<never>((_, reject) =>
      endedSignal.addEventListener("abort", () => reject(endedSignal.reason))
    );
    if (signal?.aborted) onAbort();
    this.#result = Promise.race([whenStopped, this.#run(first, whenStopped)]);
    this.#result.then(
      () => this.#endController.abort(new CallError("failed_precondition", "the method has ended")),
      (error) => this.#endController.abort(error),
    );
  }

  readonly send = (item: unknown): void => {
    this.#endController.signal.throwIfAborted();
    if (this.#isInputEnded) throw new CallError("failed_precondition", "the input has ended");
    if (this.#unsentSize + (this.#socket?.bufferedAmount ?? 0) >= MAX_BUFFER_SIZE) {
      throw new CallError("resource_exhausted", "64 MiB of items wait to be sent: send more slowly");
    }
    this.#sendMessage(buildOrRefuse("the item", () => JSON.stringify(tag(item))));
  };

  readonly end = (): Promise<unknown> => {
    if (!this.#isInputEnded) this.#sendMessage(END_OF_INPUT);
    this.#isInputEnded = true;
    const output = this.#result.then(() =>
      this.#hasOneOutput ? this.#outputs.first?.value.output : undefined
    );
    // Prevent an unhandled rejection. If the method streams, the loop over its outputs gets the error, and nobody
    // awaits this promise.
    output.catch(() => {});
    return output;
  };

  readonly cancel = (): void => this.#stop(abortError(undefined));

  [Symbol.asyncIterator](): AsyncIterator<unknown, void> {
    return {
      next: async () => {
        while (this.#outputs.size === 0 && !this.#endController.signal.aborted) {
          const previousWake = this.#wakeReader;
          await new Promise<void>((resolve) =>
            this.#wakeReader = () => (previousWake?.(), resolve(), this.#wakeReader = undefined)
          );
        }
        if (this.#outputs.size > 0) return { done: false, value: this.#takeOutput() };
        return { done: true, value: await this.#result };
      },
      return: () => {
        this.cancel();
        return Promise.resolve({ done: true, value: undefined });
      },
    };
  }

  /** @throws {CallError} `resource_exhausted`, if the loop is too far behind. */
  #addOutput(output: unknown, length: number): void {
    if (this.#outputsSize >= MAX_BUFFER_SIZE) {
      const error = new CallError("resource_exhausted", "64 MiB of items wait for the loop: read faster");
      // Give the error an id. Without an id it would count as an interruption, and items would be lost silently.
      throw withHints(error, { id: "socket" });
    }
    const size = length + MESSAGE_OVERHEAD;
    this.#outputsSize += size;
    this.#outputs.add({ output, size });
    this.#wakeReader?.();
  }

  #takeOutput(): unknown {
    const oldest = this.#outputs.first!;
    this.#outputs.delete(oldest);
    this.#outputsSize -= oldest.value.size;
    return oldest.value.output;
  }

  #stop(error: CallError): void {
    while (!this.#endController.signal.aborted && this.#outputs.size > 0) this.#takeOutput();
    this.#endController.abort(error);
  }

  #sendMessage(message: string): void {
    const size = message.length + MESSAGE_OVERHEAD;
    // Queue the message unless the socket is open, because a closing socket would drop it.
    if (this.#socket?.readyState !== WebSocket.OPEN) {
      this.#unsentSize += size;
      return void this.#unsentMessages.push(message);
    }
    // Drop the copies at the limit. A refusal then fails the call, because its input cannot be sent again.
    if (this.#unconfirmedSize >= MAX_BUFFER_SIZE) this.#unconfirmedMessages = undefined;
    this.#unconfirmedSize += size;
    this.#unconfirmedMessages?.push(message);
    this.#socket.send(message);
  }

  async #run(first: unknown, whenStopped: Promise<never>): Promise<void> {
    const taggedFirstItem = buildOrRefuse("the input", () => tag(first));
    const open = (): Promise<void> =>
      this.#connectWithToken(taggedFirstItem, this.#client.token(whenStopped));
    if (!this.#client.reconnect) return await open();
    // Give `openWithReconnect` an empty response that resolves at the socket's end, because the socket delivers its outputs
    // itself.
    await openWithReconnect(
      () => open().then(() => ({}) as OpenedResponse),
      whenStopped,
      () => this.#reconnectToken,
    );
  }

  /** Opens a socket, and opens a second socket if the token was refused before the handler ran. */
  async #connectWithToken(first: unknown, callToken: CallToken): Promise<void> {
    const token = await callToken.current;
    const refusal = await this.#connect(first, { callToken, token });
    if (refusal === undefined) return;
    const mayRenew = refusal.status === "unauthenticated" && !declaredOf(refusal);
    const renewedToken = mayRenew ? await callToken.renew() : undefined;
    const finalError = renewedToken && renewedToken !== token
      ? await this.#connect(first, { callToken, token: renewedToken })
      : refusal;
    if (finalError !== undefined) throw finalError;
  }

  /** Runs the method over one socket. Returns the error if the handler has certainly not run, and throws any other error. */
  async #connect(
    first: unknown,
    { callToken, token }: { readonly callToken: CallToken; readonly token: string | undefined },
  ): Promise<CallError | undefined> {
    try {
      await runSocket(this.#client.url + await this.#pathOf(first, token), {
        named: this.#methodName,
        token,
        signal: this.#endController.signal,
        onMethod: ({ streams, endless }, socket) => {
          // A second notice on the same socket is a heartbeat. It confirms the sent messages, because a refusal would
          // have arrived before it.
          if (this.#socket === socket) return this.#unconfirmedMessages = undefined;
          this.#hasOneOutput = !streams;
          if (endless) this.#reconnectToken = callToken;
          this.#sendFirstMessages(socket, first);
        },
        onOutput: (output, length) => {
          this.#unconfirmedMessages = undefined;
          this.#addOutput(output, length);
        },
      });
      return undefined;
    } catch (thrown) {
      const error = thrown as CallError;
      if (this.#socket === undefined) {
        // Let `not_found` be retried, because a gateway knows no routes of a service whose nodes are all unreachable.
        if (error.status === "not_found") withHints(error, { repeat: "later" });
        return error;
      }
      if (!error.notProcessed || this.#unconfirmedMessages === undefined) throw error;
      this.#unsentMessages = this.#unconfirmedMessages.concat(this.#unsentMessages);
      this.#unsentSize += this.#unconfirmedSize;
      return error;
    } finally {
      this.#socket = undefined;
    }
  }

  /** Sends the first item, and then all queued messages. */
  #sendFirstMessages(socket: WebSocket, first: unknown): void {
    const queuedMessages = this.#unsentMessages.filter((message) => message !== END_OF_INPUT);
    this.#socket = socket;
    this.#unsentMessages = [];
    this.#unconfirmedMessages = [];
    this.#unsentSize = this.#unconfirmedSize = 0;
    if (first !== tag(undefined)) socket.send(JSON.stringify(first));
    for (const message of queuedMessages) this.#sendMessage(message);
    if (this.#isInputEnded) this.#sendMessage(END_OF_INPUT);
  }

  /** Returns the path of the method, with its parameters filled in from the first item. */
  async #pathOf(first: unknown, token: string | undefined): Promise<string> {
    const methodName = this.#methodName;
    const { declared, routes } = this.#client;
    const { http = "" } = (declared ?? (routes ? await this.#fetchRoutes(token) : {}))[methodName.method] ??
      {};
    const path = http.split(" ")[1] ?? `/${methodName.service}/${methodName.method}`;
    if (!path.includes("/:")) return path;
    return buildOrRefuse("the input", () => routeRequest({ named: methodName, path, input: first }, { http }))
      .path.split(
        "?",
      )[0]!;
  }

  async #fetchRoutes(token: string | undefined): Promise<RouteList> {
    const { url, credentials = "same-origin", fetch: fetchResponse = fetch } = this.#client;
    const routesUrl = `${url}${ROUTES_PATH}`;
    try {
      const headers: Record<string, string> = token ? { authorization: `Bearer ${token}` } : {};
      const requestInit = { headers, credentials, signal: this.#endController.signal };
      const request = new Request(`${routesUrl}?${new URLSearchParams(this.#methodName)}`, requestInit);
      return (await readResponseValues(await withSilenceTimeout(fetchResponse(request), silenceError)).next())
        .value as RouteList;
    } catch (cause) {
      // Pass on only an error that the site has sent, because an error of `Headers` would show the token.
      const error = cause instanceof CallError ? cause : new CallError("unavailable", "check the network");
      throw new CallError(error.status, `GET ${routesUrl} has failed: ${error.detail}`, error);
    }
  }
}
