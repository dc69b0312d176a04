/**
 * Carries the Model Context Protocol over stdin and stdout.
 *
 * @module
 */

import type { JSONRPCMessage, Transport } from "@modelcontextprotocol/server";
import { iterateUntil } from "../../runtime/base/util/async.ts";
import { readJson } from "../../runtime/base/util/json.ts";
import { type Io, wrongUse } from "../cli/command.ts";
import { MAX_MCP_MESSAGE_SIZE, type McpSdk, refusalOf } from "./protocol.ts";

/**
 * A transport with one message on each line. The SDK's own is not used, because it rounds long integers, does not
 * respond to a malformed message, and aborts the running requests when stdin ends.
 */
export class StdioTransport implements Transport {
  onmessage?: Transport["onmessage"];
  readonly #sdk: McpSdk;
  readonly #io: Io;
  /** The ids of the requests that wait for a response. */
  readonly #pendingIds = new Set<unknown>();
  #onIdle: (() => void) | undefined;

  constructor(sdk: McpSdk, io: Io) {
    this.#sdk = sdk;
    this.#io = io;
  }

  async start(): Promise<void> {}

  async close(): Promise<void> {}

  send(message: JSONRPCMessage): Promise<void> {
    this.#write(message);
    if (!("method" in message)) this.#settle(message.id);
    return Promise.resolve();
  }

  /** Reads messages until stdin ends, and waits for their responses. Returns at once if the command is interrupted. */
  async run(): Promise<void> {
    const { signal } = this.#io;
    const decoder = new TextDecoder();
    let partialLine = "";
    for await (const chunk of iterateUntil(this.#io.input(), signal)) {
      const lines = (partialLine + decoder.decode(chunk, { stream: true })).split("\n");
      partialLine = lines.pop()!;
      if (partialLine.length > MAX_MCP_MESSAGE_SIZE) {
        throw wrongUse("A message on stdin is longer than 4 MiB", "send smaller messages, one on each line");
      }
      for (const line of lines) this.#receive(line);
    }
    this.#receive(partialLine);
    if (this.#pendingIds.size === 0 || signal.aborted) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
      signal.addEventListener("abort", () => resolve(), { once: true });
    });
  }

  #receive(line: string): void {
    if (line.trim() === "") return;
    let message: JSONRPCMessage;
    try {
      message = this.#sdk.parseJSONRPCMessage(readJson(line));
    } catch (error) {
      const code = error instanceof SyntaxError ? this.#sdk.PARSE_ERROR : this.#sdk.INVALID_REQUEST;
      return this.#write(refusalOf(code, "Each line must be one message of JSON-RPC 2.0"));
    }
    if ("method" in message) {
      // A subscription gets its response only when the server closes.
      if ("id" in message && message.method !== "subscriptions/listen") this.#pendingIds.add(message.id);
      if (message.method === "notifications/cancelled") this.#settle(message.params?.requestId);
    }
    this.onmessage?.(message);
  }

  #settle(id: unknown): void {
    this.#pendingIds.delete(id);
    if (this.#pendingIds.size === 0) this.#onIdle?.();
  }

  #write(message: object): void {
    this.#io.out(`${JSON.stringify(message)}\n`);
  }
}
