/**
 * One connection to a site, which sends exactly the bytes that a script gives it, and keeps what comes back.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { rawRequest } from "../../support/raw_http.ts";
import { shortened } from "./program/journal.ts";
import { parseResponse } from "./responses.ts";

/** What a client does. Its texts have one character for each byte. */
export type Script = (client: Client) => Promise<unknown>;

/** Lets conditions be checked again after each event. */
export class Changes {
  /** In ms. Once a wait has failed, so has the test, and the remaining waits can be short. */
  #patience = realLimit(60_000);
  #wake = (): void => {};

  notify(): void {
    this.#wake();
  }

  /** @throws {Error} If the condition does not come to hold. */
  async until(what: string, holds: () => boolean): Promise<void> {
    if (holds()) return;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#wake = () => holds() && resolve();
    const timer = setTimeout(() => {
      this.#patience = realLimit(2_000);
      reject(new Error(`waited in vain for ${what}`));
    }, this.#patience);
    await promise.finally(() => clearTimeout(timer));
  }
}

/** The handlers behind a site. */
export interface Handlers {
  /** Whether one of them has begun to wait for the client's next step. */
  readonly isWaiting: boolean;
  readonly changes: Changes;
  /** Lets paused handlers go on. */
  resume(): void;
}

const PROBE = "GET /healthz HTTP/1.1\r\nhost: shop.example\r\n\r\n";

/** A connection. Each of its waits also ends with a whole response, or with the connection, as sites may refuse a request. */
export class Client implements Disposable {
  /** What the script has done. */
  readonly steps: string[] = [];
  /** What it has received. */
  readonly lines: string[] = [];
  readonly #address: string;
  readonly #handlers: Handlers;
  readonly #socket: Socket;
  /** For each request without a response, whether it is a `HEAD`. */
  readonly #unanswered: boolean[] = [];
  #received = "";
  #isClosed = false;

  constructor(address: string, handlers: Handlers) {
    this.#address = address;
    this.#handlers = handlers;
    const [host, port] = address.split(":");
    const closed = () => (this.#isClosed = true, handlers.changes.notify());
    this.#socket = connect({ host, port: Number(port), noDelay: true })
      .on("data", (chunk) => (this.#received += chunk.toString("latin1"), handlers.changes.notify()))
      .on("end", closed).on("error", closed).on("close", closed);
  }

  /** Sends requests, of which the last may be incomplete, in one write. */
  begin(...requests: string[]): void {
    this.#unanswered.push(...requests.map((request) => request.startsWith("HEAD ")));
    this.send(requests.join(""));
  }

  /** Sends a further part of a request. */
  send(text: string): void {
    this.steps.push(`send ${JSON.stringify(shortened(text))}`);
    this.#socket.write(Buffer.from(text, "latin1"));
  }

  /** Sends requests in one write, and waits for their responses. */
  ask(...requests: string[]): Promise<void> {
    this.begin(...requests);
    return this.responses();
  }

  /** Waits for the responses to all requests so far. */
  async responses(): Promise<void> {
    while (this.#unanswered.length > 0) {
      await this.#until("the response", () => false).finally(() => this.#takeResponse());
    }
  }

  /** Waits until a text has arrived. */
  receives(text: string): Promise<void> {
    return this.#until(JSON.stringify(text), () => this.#received.includes(text));
  }

  /** Waits until a handler waits for the next step. */
  handlerWaits(): Promise<void> {
    return this.#until("a handler that waits", () => this.#handlers.isWaiting);
  }

  /** Waits until the server has read what was sent: it has then answered a later connection. */
  async serverHasRead(): Promise<void> {
    this.steps.push("wait until the server has read that");
    await new Promise((resolve) => this.#socket.write(Buffer.alloc(0), resolve));
    await rawRequest(this.#address, "GET /healthz");
  }

  /** Lets paused handlers go on. */
  resume(): void {
    this.steps.push("let the handler go on");
    this.#handlers.resume();
  }

  /** Ends the sending direction, and waits until the server closes the connection. */
  async halfClose(): Promise<void> {
    this.steps.push("half-close");
    this.#socket.end();
    await this.#handlers.changes.until("the end of the connection", () => this.#isClosed);
  }

  /** Closes the connection. */
  leave(): void {
    this.steps.push("leave");
    this.#isClosed = true;
    this.#socket.destroy();
  }

  /** Waits for the remaining responses, and finds out whether the connection serves a further request. */
  async finish(): Promise<void> {
    await this.responses();
    if (!this.#isClosed) this.#socket.write(PROBE);
    await this.#until("the response to a further request", () => false);
    const [next] = parseResponse(this.#received, false).lines;
    this.lines.push(
      this.#received === "" ? "the connection is closed" : `the connection goes on with ${next}`,
    );
  }

  #takeResponse(): void {
    const { lines, length } = parseResponse(this.#received, this.#unanswered.shift()!);
    this.lines.push(...lines);
    this.#received = this.#received.slice(length ?? Infinity);
  }

  #until(what: string, holds: () => boolean): Promise<void> {
    this.steps.push(`wait for ${what}`);
    const isAnswered = () => parseResponse(this.#received, this.#unanswered[0] ?? false).length !== undefined;
    return this.#handlers.changes.until(what, () => this.#isClosed || holds() || isAnswered());
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }
}
