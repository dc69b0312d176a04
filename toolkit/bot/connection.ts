/**
 * Code shared by the Slack and Discord adapters: requests to a rate-limited JSON API, and a WebSocket that reconnects.
 *
 * @module
 */

import { WebSocket } from "ws";
import { sleep } from "../../plugin.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { PushIterator } from "../../runtime/base/util/push_iterator.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";
import { CommandError } from "../cli/command.ts";
import { networkReason } from "../process/network_error.ts";
import { objectOrEmpty } from "../dashboard/stats.ts";
import type { ChatAdapterContext } from "./chat_adapter.ts";

/** An object from the chat system. Its fields are not checked. */
export type Json = Readonly<Record<string, unknown>>;

/** Timeout of a request, in ms. */
const REQUEST_TIMEOUT = 10_000;
/** The most attempts of a request that is rate limited. */
const MAX_ATTEMPTS = 4;
/** The delay before reconnecting, in ms. It doubles after each connection that fails or ends early. */
const RECONNECT_BACKOFF = { first: 1_000, longest: 120_000 } as const;
/** A connection that lasted this long, in ms, resets the backoff. */
const STABLE_CONNECTION_TIME = 60_000;
/** Time between pings, in ms. A connection that stays silent for a whole interval is closed. */
const PING_INTERVAL = 30_000;

/**
 * Sends a `POST` request if there is a body, and otherwise a `GET` request. After status 429, waits as long as
 * `Retry-After` says, and retries.
 */
export async function requestJson(
  url: string,
  { headers, body, context: { clock, signal } }: {
    readonly headers: Readonly<Record<string, string>>;
    readonly body?: Json | undefined;
    readonly context: ChatAdapterContext;
  },
): Promise<{ readonly status: number; readonly body: Json }> {
  for (let attempt = 1;; attempt++) {
    const response = await fetch(url, {
      ...(body === undefined ? { headers } : {
        method: "POST",
        headers: { ...headers, "content-type": "application/json; charset=utf-8" },
        body: JSON.stringify(body),
      }),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT),
    });
    const result = {
      status: response.status,
      body: objectOrEmpty(await response.json().catch(() => undefined)),
    };
    if (result.status !== 429 || attempt === MAX_ATTEMPTS) return result;
    const waitMs = (Number(response.headers.get("retry-after")) || 1) * 1_000;
    // Do not retry if the server asks for a very long wait. Retrying sooner would also count against the bot's rate
    // limit.
    if (waitMs > RECONNECT_BACKOFF.longest) return result;
    await sleep(clock, waitMs, { signal });
  }
}

/**
 * Yields the messages of a connection, and reconnects whenever the connection ends, until the bot stops.
 *
 * @param connect Opens one connection, and yields its messages.
 * @throws {CommandError} If `connect` throws a `CommandError`. Any other error is logged, and the connection is
 *   retried.
 */
export async function* receiveWithReconnect<M>(
  connect: () => AsyncIterable<M>,
  { clock, signal, log }: ChatAdapterContext,
): AsyncGenerator<M> {
  for (let retryCount = 0; !signal.aborted; retryCount++) {
    const startedAt = clock.now();
    try {
      yield* connect();
    } catch (error) {
      if (error instanceof CommandError) throw error;
      if (!signal.aborted) log(`${networkReason(error)}; will connect again`);
    }
    if (clock.now() - startedAt >= STABLE_CONNECTION_TIME) retryCount = 0;
    if (retryCount > 0) {
      await sleep(clock, backoff(RECONNECT_BACKOFF, retryCount), { signal }).catch(() => {});
    }
  }
}

/**
 * A WebSocket that sends and receives JSON objects. Disposing it drops the connection without a close frame, so that
 * the chat session can be resumed.
 */
export class JsonSocket implements Disposable {
  /** The objects that the server sends. The iteration ends when the socket is closed. */
  readonly received: PushIterator<Json>;
  /** The close code with which the server closed the socket. */
  closeCode: number | undefined;
  readonly #socket: WebSocket;
  readonly #closeController = new AbortController();
  readonly #context: ChatAdapterContext;

  constructor(url: string, context: ChatAdapterContext) {
    this.#context = context;
    // Use the `ws` package, because the standard WebSocket cannot send pings.
    const socket = this.#socket = new WebSocket(url, { maxPayload: LIMITS.maxMessage });
    const receivedMessages = this.received = new PushIterator<Json>({ signal: context.signal });
    let isAlive = false;
    socket.on("pong", () => isAlive = true);
    socket.on("message", (data) => {
      isAlive = true;
      try {
        receivedMessages.push(objectOrEmpty(JSON.parse(String(data))));
      } catch {
        receivedMessages.end(new Error("the server sent a message that is not JSON"));
      }
    });
    // Replace the original error, because its message may contain the URL, which holds a secret.
    socket.on("error", () => receivedMessages.end(new Error("the connection failed")));
    socket.on("close", (code) => {
      this.closeCode = code;
      receivedMessages.end();
    });
    this.every(PING_INTERVAL, () => {
      if (!isAlive) throw new Error("the server does not respond");
      isAlive = false;
      socket.ping();
    });
  }

  /** Sends an object, unless the socket is closed. */
  send(value: Json): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(value));
  }

  /**
   * Calls `action` every `interval` ms until the socket is disposed. If `action` throws, iterating over `received`
   * throws that error.
   */
  every(interval: number, action: () => void): void {
    const repeatAction = async () => {
      for (;;) {
        await sleep(this.#context.clock, interval, { signal: this.#closeController.signal });
        action();
      }
    };
    repeatAction().catch((error) => this.received.end(error));
  }

  [Symbol.dispose](): void {
    this.received.end();
    this.#closeController.abort();
    this.#socket.terminate();
  }
}

/**
 * Wraps a text in a Markdown code block. Triple backticks in the text are replaced, so that they cannot close the
 * block.
 */
export function codeBlock(text: string): string {
  return "```\n" + text.replaceAll("```", "'''") + "\n```";
}
