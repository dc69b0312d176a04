/**
 * The Model Context Protocol, as far as a server of tools needs it.
 * Source: {@link https://modelcontextprotocol.io/specification/2025-11-25 | Model Context Protocol}.
 *
 * @module
 */

import { MAX_BATCH } from "../../runtime/transport/mucp/json_rpc_2.ts";
import { VERSION } from "../cli/version.ts";
import { jsonLine } from "../cli/view/json.ts";
import { readJson } from "../../runtime/util/json.ts";
import { isObject } from "../../web/openapi/json_schema.ts";
import { errorForOutside } from "../../web/gateway/outside_error.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import type { Tools } from "./tools.ts";

/** The version without `initialize`, in which each request names its version. */
const STATELESS = "2026-07-28";
/** Prefix of the protocol's own keys in `_meta`. */
const META = "io.modelcontextprotocol/";
const SERVER = { name: "muon", version: VERSION };

/** Versions that begin with `initialize`, the latest first. */
const VERSIONS = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"] as const;

/** Longest message that is read, and most that the results of a batch have together, in bytes. */
export const MAX_MESSAGE = 4_194_304;

/** Numbers of JSON-RPC's errors. */
export const CODES = {
  parse: -32700,
  request: -32600,
  method: -32601,
  parameters: -32602,
  internal: -32603,
  header: -32020,
  version: -32022,
} as const;

type Json = Readonly<Record<string, unknown>>;

/** A message to a client. */
export type McpMessage = Json;

const INSTRUCTIONS =
  "Each tool calls a method of a running service. If a call fails, its text says which argument is " +
  "wrong: correct it and call again.";

const NO_ROOM = "The request has run, but its result was left out: " +
  `the results of a batch may have ${MAX_MESSAGE} bytes together`;

/** Who has sent a message. */
export interface Sender {
  /** Cancels the calls that it makes. @default {never} */
  readonly signal?: AbortSignal;
  /** Tells this client from others, whose requests it cannot cancel. @default {there is one client} */
  readonly session?: string;
  /** Headers of its HTTP request. @default {it came over stdin} */
  readonly headers?: Pick<Headers, "get">;
}

interface McpRequest {
  readonly id: unknown;
  readonly method: string;
  readonly parameters: Json;
}

/** Handles the messages of clients. */
export class McpServer {
  readonly #tools: Tools;
  /** Requests by session and id. */
  readonly #running = new Map<string, AbortController>();
  readonly #notifies: boolean;
  /** Ids of the requests that listen for changes; `undefined` for an older client, which gets them without asking. */
  #listeners: Set<unknown> | undefined;

  /** @param how `notifies`: whether there is one client, which gets {@link McpServer.toolsChanged}. */
  constructor(tools: Tools, { notifies }: { readonly notifies: boolean }) {
    this.#tools = tools;
    this.#notifies = notifies;
  }

  /** Returns the notifications that the tools have changed. */
  toolsChanged(): readonly McpMessage[] {
    const method = "notifications/tools/list_changed";
    if (this.#listeners === undefined) return [{ jsonrpc: "2.0", method }];
    return Array.from(this.#listeners, (id) => ({ jsonrpc: "2.0", method, params: subscription(id) }));
  }

  /**
   * Handles a message.
   *
   * @param text JSON of one message, or of a list.
   * @returns The response; `undefined` if there is none, as for a notification.
   */
  async handle(
    text: string | Uint8Array,
    sender: Sender = {},
  ): Promise<McpMessage | readonly McpMessage[] | undefined> {
    let message: unknown;
    try {
      message = readJson(
        typeof text === "string" ? text : new TextDecoder("utf-8", { fatal: true }).decode(text),
      );
    } catch {
      return failure(null, CODES.parse, "The message is not JSON");
    }
    if (!Array.isArray(message)) return await this.#one(message, sender);
    if (message.length <= MAX_BATCH) return await this.#batch(message, sender);
    return failure(null, CODES.request, `A batch may have ${MAX_BATCH} messages, and has ${message.length}`);
  }

  async #batch(messages: readonly unknown[], sender: Sender): Promise<readonly McpMessage[] | undefined> {
    let room = MAX_MESSAGE;
    const responses = await Promise.all(messages.map(async (message) => {
      const response = await this.#one(message, sender);
      if (response?.result === undefined) return response;
      const size = utf8(JSON.stringify(response)).length;
      if (size > room) return failure(response.id, CODES.internal, NO_ROOM);
      room -= size;
      return response;
    }));
    const given = responses.filter((response) => response !== undefined);
    return given.length === 0 ? undefined : given;
  }

  async #one(message: unknown, { signal, session, headers }: Sender): Promise<McpMessage | undefined> {
    if (!isObject(message) || typeof message.method !== "string") {
      // A response to a request: this server sends none.
      if (isObject(message) && ("result" in message || "error" in message)) return undefined;
      return failure(null, CODES.request, "The message is not a request of JSON-RPC");
    }
    const { method } = message;
    const id = typeof message.id === "bigint" ? Number(message.id) : message.id;
    const parameters = isObject(message.params) ? message.params : {};
    const keyOf = (id: unknown) => jsonLine([session, id]);
    if (id === undefined || id === null) {
      if (method !== "notifications/cancelled") return undefined;
      this.#running.get(keyOf(parameters.requestId))?.abort();
      this.#listeners?.delete(parameters.requestId);
      return undefined;
    }
    const request = { id, method, parameters };
    const controller = new AbortController();
    this.#running.set(keyOf(id), controller);
    const either = signal === undefined ? controller.signal : AbortSignal.any([signal, controller.signal]);
    try {
      if (versionOf(request) === undefined) return await this.#respond(request, either);
      return refusalOf(request, headers) ?? await this.#respondStateless(request, either);
    } catch (error) {
      // The client has cancelled the request, and waits for no response.
      if (either.aborted) return undefined;
      return failure(id, CODES.internal, errorForOutside(error, "muon.mcp").detail);
    } finally {
      this.#running.delete(keyOf(id));
    }
  }

  async #respond({ id, method, parameters }: McpRequest, signal: AbortSignal): Promise<McpMessage> {
    const result = (value: object) => ({ jsonrpc: "2.0", id, result: value });
    switch (method) {
      case "initialize": {
        const { protocolVersion } = parameters;
        this.#listeners = undefined;
        return result({
          protocolVersion: VERSIONS.find((version) => version === protocolVersion) ?? VERSIONS[0],
          capabilities: { tools: { listChanged: this.#notifies } },
          serverInfo: SERVER,
          instructions: INSTRUCTIONS,
        });
      }
      case "ping":
        return result({});
      case "tools/list":
        return result({ tools: await this.#tools.list() });
      case "tools/call": {
        const { name, arguments: given } = parameters;
        if (typeof name !== "string") return failure(id, CODES.parameters, "A call needs the name of a tool");
        return result(await this.#tools.call(name, isObject(given) ? given : {}, signal));
      }
      default:
        return failure(id, CODES.method, `This server has no ${method}`);
    }
  }

  async #respondStateless(request: McpRequest, signal: AbortSignal): Promise<McpMessage> {
    const { id, method, parameters } = request;
    const listeners = this.#listeners ??= new Set();
    if (method === "subscriptions/listen" && this.#notifies) {
      const wanted = Object(parameters.notifications).toolsListChanged === true;
      if (wanted) listeners.add(id);
      // The request stays open: its response would end the subscription.
      const params = { ...subscription(id), notifications: wanted ? { toolsListChanged: true } : {} };
      return { jsonrpc: "2.0", method: "notifications/subscriptions/acknowledged", params };
    }
    const response = method !== "server/discover" ? await this.#respond(request, signal) : {
      jsonrpc: "2.0",
      id,
      result: {
        supportedVersions: [STATELESS],
        capabilities: { tools: { listChanged: this.#notifies } },
        instructions: INSTRUCTIONS,
      },
    };
    if (!isObject(response.result)) return response;
    // The tools depend on who asks, and change at any time.
    const caching = method === "tools/call" ? {} : { ttlMs: 0, cacheScope: "private" };
    const result = {
      ...response.result,
      ...caching,
      resultType: "complete",
      _meta: { [`${META}serverInfo`]: SERVER },
    };
    return { ...response, result };
  }
}

/** Returns the version that a request names. Only those of {@link STATELESS} and later do. */
function versionOf({ parameters }: McpRequest): unknown {
  return Object(parameters._meta)[`${META}protocolVersion`];
}

/** Checks the version of a request, and that its headers, by which a proxy may decide, say what its body does. */
function refusalOf(request: McpRequest, headers: Sender["headers"]): McpMessage | undefined {
  const { id, method, parameters } = request;
  const version = versionOf(request);
  if (version !== STATELESS) {
    const data = { supported: [STATELESS, ...VERSIONS], requested: String(version) };
    return {
      jsonrpc: "2.0",
      id,
      error: { code: CODES.version, message: "This version is not spoken here", data },
    };
  }
  const expected = {
    "mcp-protocol-version": version,
    "mcp-method": method,
    ...method === "tools/call" && { "mcp-name": parameters.name },
  };
  const wrong = headers && Object.entries(expected).find(([name, value]) => headers.get(name) !== value);
  return wrong && failure(id, CODES.header, `The header ${wrong[0]} must say what the message does`);
}

function subscription(id: unknown): Json {
  return { _meta: { [`${META}subscriptionId`]: id } };
}

function failure(id: unknown, code: number, message: string): McpMessage {
  return { jsonrpc: "2.0", id, error: { code, message } };
}
