/**
 * What the inputs for Slack and Discord share: a JSON API with rate limits, and a WebSocket that reconnects.
 *
 * @module
 */

import { WebSocket } from "ws";
import { sleep } from "../../plugin.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import { PushIterator } from "../../runtime/util/push_iterator.ts";
import { CommandError } from "../cli/command.ts";
import { networkReason } from "../process/network_error.ts";
import { fields } from "../dashboard/stats.ts";
import type { InputContext } from "./input.ts";

/** An object from the chat system. Its fields are not checked. */
export type Json = Readonly<Record<string, unknown>>;

/** Timeout of a request, in ms. */
const TIMEOUT = 10_000;
/** Attempts of a request that is rate limited. */
const ATTEMPTS = 4;
/** Wait before a reconnect, in ms. It doubles while connections are short. */
const BACKOFF = { first: 1_000, longest: 120_000 } as const;
/** A connection that lasted this long, in ms, resets the backoff. */
const STABLE = 60_000;
/** Time between pings, in ms. A connection that stays silent for a whole interval is closed. */
const PING = 30_000;

/** Sends a request: `POST` with a body, else `GET`. After status 429 it waits as `Retry-After` says, and retries. */
export async function requestJson(
  url: string,
  { headers, body, context: { clock, signal } }: {
    readonly headers: Readonly<Record<string, string>>;
    readonly body?: Json | undefined;
    readonly context: InputContext;
  },
): Promise<{ readonly status: number; readonly body: Json }> {
  for (let attempt = 1;; attempt++) {
    const response = await fetch(url, {
      ...(body === undefined ? { headers } : {
        method: "POST",
        headers: { ...headers, "content-type": "application/json; charset=utf-8" },
        body: JSON.stringify(body),
      }),
      signal: AbortSignal.timeout(TIMEOUT),
    });
    const result = { status: response.status, body: fields(await response.json().catch(() => undefined)) };
    if (result.status !== 429 || attempt === ATTEMPTS) return result;
    const wait = (Number(response.headers.get("retry-after")) || 1) * 1_000;
    // An earlier retry would count against the bot, too.
    if (wait > BACKOFF.longest) return result;
    await sleep(clock, wait, { signal });
  }
}

/**
 * Returns the messages of one connection after the other, until the bot stops.
 *
 * @param connect Returns the messages of one connection.
 * @throws {CommandError} If `connect` does. All other errors are logged and retried.
 */
export async function* reconnecting<M>(
  connect: () => AsyncIterable<M>,
  { clock, signal, log }: InputContext,
): AsyncGenerator<M> {
  for (let wait = 0; !signal.aborted; wait = Math.min(2 * wait || BACKOFF.first, BACKOFF.longest)) {
    const started = clock.now();
    try {
      yield* connect();
    } catch (error) {
      if (error instanceof CommandError) throw error;
      if (!signal.aborted) log(`${networkReason(error)}; will connect again`);
    }
    if (clock.now() - started >= STABLE) wait = 0;
    if (wait > 0) await sleep(clock, wait, { signal }).catch(() => {});
  }
}

/** A WebSocket of JSON objects. Disposing it drops the connection without a close frame, so a session can be resumed. */
export class JsonSocket implements Disposable {
  /** The objects that arrive. They end when the socket is closed. */
  readonly received: PushIterator<Json>;
  /** The code with which the server closed it. */
  closeCode: number | undefined;
  readonly #socket: WebSocket;
  readonly #closed = new AbortController();
  readonly #context: InputContext;

  constructor(url: string, context: InputContext) {
    this.#context = context;
    // The standard WebSocket cannot send pings.
    const socket = this.#socket = new WebSocket(url, { maxPayload: LIMITS.maxMessage });
    const received = this.received = new PushIterator<Json>({ signal: context.signal });
    let alive = false;
    socket.on("pong", () => alive = true);
    socket.on("message", (data) => {
      alive = true;
      try {
        received.push(fields(JSON.parse(String(data))));
      } catch {
        received.end(new Error("the server sent a message that is not JSON"));
      }
    });
    // The text of an error may contain the URL, which has a secret.
    socket.on("error", () => received.end(new Error("the connection failed")));
    socket.on("close", (code) => {
      this.closeCode = code;
      received.end();
    });
    this.every(PING, () => {
      if (!alive) throw new Error("the server does not respond");
      alive = false;
      socket.ping();
    });
  }

  /** Sends an object, unless the socket is closed. */
  send(value: Json): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(value));
  }

  /** Calls a function at an interval, in ms, until the socket is disposed. If it throws, `received` throws. */
  every(interval: number, action: () => void): void {
    const repeat = async () => {
      for (;;) {
        await sleep(this.#context.clock, interval, { signal: this.#closed.signal });
        action();
      }
    };
    repeat().catch((error) => this.received.end(error));
  }

  [Symbol.dispose](): void {
    this.received.end();
    this.#closed.abort();
    this.#socket.terminate();
  }
}

/** Puts a text into a Markdown code block that the text cannot end. */
export function codeBlock(text: string): string {
  return "```\n" + text.replaceAll("```", "'''") + "\n```";
}
