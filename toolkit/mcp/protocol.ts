/**
 * Implements the part of the Model Context Protocol that a tool server needs. Source:
 * {@link https://modelcontextprotocol.io/specification/2025-11-25 | Model Context Protocol}.
 *
 * @module
 */

import { MAX_BATCH } from "../../interop/go_micro/mucp/json_rpc_2.ts";
import { VERSION } from "../cli/version.ts";
import { jsonLine } from "../cli/view/json.ts";
import { readJson } from "../../runtime/base/util/json.ts";
import { isObject } from "../../web/openapi/json_schema.ts";
import { errorForOutside } from "../../web/gateway/outside_error.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { MeshTools } from "./tools.ts";

/** The protocol version that has no `initialize` handshake. Each request names its version instead. */
const STATELESS_VERSION = "2026-07-28";
/** Prefix of the protocol's own keys in `_meta`. */
const META_PREFIX = "io.modelcontextprotocol/";
const SERVER_INFO = { name: "muon", version: VERSION };

/** The supported protocol versions that begin with an `initialize` handshake, latest first. */
const HANDSHAKE_VERSIONS = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"] as const;

/** The largest message that is read, in bytes. It also limits the total size of the results of a batch. */
export const MAX_MCP_MESSAGE_SIZE = 4_194_304;

/** The JSON-RPC error codes. */
export const JSON_RPC_ERROR_CODES = {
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

const BATCH_TOO_LARGE_MESSAGE = "The request has run, but its result was left out: " +
  `the results of a batch may have ${MAX_MCP_MESSAGE_SIZE} bytes together`;

/** Information about the client that sent a message. */
export interface Sender {
  /** Cancels the calls that the message starts. @default {never} */
  readonly signal?: AbortSignal;
  /** Distinguishes this client from others, so that it cannot cancel their requests. @default {there is one client} */
  readonly session?: string;
  /** The headers of the HTTP request that carried the message. @default {it came over stdin} */
  readonly headers?: Pick<Headers, "get">;
}

interface McpRequest {
  readonly id: unknown;
  readonly method: string;
  readonly parameters: Json;
}

/** Handles the messages of clients. */
export class McpServer {
  readonly #tools: MeshTools;
  /** The abort controllers of the running requests, by session and request id. */
  readonly #runningRequests = new Map<string, AbortController>();
  readonly #sendsNotifications: boolean;
  /**
   * The ids of the requests that subscribe to changes of the tools. `undefined` for a client of an older protocol
   * version, which is notified without subscribing.
   */
  #subscriptionIds: Set<unknown> | undefined;

  /**
   * @param options `notifies` is set if the server has a single client, which is sent the notifications of
   *   {@link McpServer.toolsChanged}.
   */
  constructor(tools: MeshTools, { notifies }: { readonly notifies: boolean }) {
    this.#tools = tools;
    this.#sendsNotifications = notifies;
  }

  /** Returns the notifications that tell the client that the list of tools has changed. */
  toolsChanged(): readonly McpMessage[] {
    const method = "notifications/tools/list_changed";
    if (this.#subscriptionIds === undefined) return [{ jsonrpc: "2.0", method }];
    return Array.from(
      this.#subscriptionIds,
      (id) => ({ jsonrpc: "2.0", method, params: subscriptionMetaOf(id) }),
    );
  }

  /**
   * Handles a message.
   *
   * @param text The JSON of one message, or of a batch of messages.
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
      return errorResponse(null, JSON_RPC_ERROR_CODES.parse, "The message is not JSON");
    }
    if (!Array.isArray(message)) return await this.#handleMessage(message, sender);
    if (message.length <= MAX_BATCH) return await this.#handleBatch(message, sender);
    return errorResponse(
      null,
      JSON_RPC_ERROR_CODES.request,
      `A batch may have ${MAX_BATCH} messages, and has ${message.length}`,
    );
  }

  async #handleBatch(
    messages: readonly unknown[],
    sender: Sender,
  ): Promise<readonly McpMessage[] | undefined> {
    let remainingBytes = MAX_MCP_MESSAGE_SIZE;
    const responses = await Promise.all(messages.map(async (message) => {
      const response = await this.#handleMessage(message, sender);
      if (response?.result === undefined) return response;
      const size = utf8(JSON.stringify(response)).length;
      if (size > remainingBytes) {
        return errorResponse(response.id, JSON_RPC_ERROR_CODES.internal, BATCH_TOO_LARGE_MESSAGE);
      }
      remainingBytes -= size;
      return response;
    }));
    const sentResponses = responses.filter((response) => response !== undefined);
    return sentResponses.length === 0 ? undefined : sentResponses;
  }

  async #handleMessage(
    message: unknown,
    { signal, session, headers }: Sender,
  ): Promise<McpMessage | undefined> {
    if (!isObject(message) || typeof message.method !== "string") {
      // Ignore a response message, because this server never sends requests.
      if (isObject(message) && ("result" in message || "error" in message)) return undefined;
      return errorResponse(null, JSON_RPC_ERROR_CODES.request, "The message is not a request of JSON-RPC");
    }
    const { method } = message;
    const id = typeof message.id === "bigint" ? Number(message.id) : message.id;
    const parameters = isObject(message.params) ? message.params : {};
    const requestKeyOf = (id: unknown) => jsonLine([session, id]);
    if (id === undefined || id === null) {
      if (method !== "notifications/cancelled") return undefined;
      this.#runningRequests.get(requestKeyOf(parameters.requestId))?.abort();
      this.#subscriptionIds?.delete(parameters.requestId);
      return undefined;
    }
    const request = { id, method, parameters };
    const controller = new AbortController();
    this.#runningRequests.set(requestKeyOf(id), controller);
    const combinedSignal = signal === undefined
      ? controller.signal
      : AbortSignal.any([signal, controller.signal]);
    try {
      if (protocolVersionOf(request) === undefined) return await this.#respond(request, combinedSignal);
      return refusalOf(request, headers) ?? await this.#respondStateless(request, combinedSignal);
    } catch (error) {
      // The client has cancelled the request, and waits for no response.
      if (combinedSignal.aborted) return undefined;
      return errorResponse(id, JSON_RPC_ERROR_CODES.internal, errorForOutside(error, "muon.mcp").detail);
    } finally {
      this.#runningRequests.delete(requestKeyOf(id));
    }
  }

  async #respond({ id, method, parameters }: McpRequest, signal: AbortSignal): Promise<McpMessage> {
    const resultResponse = (value: object) => ({ jsonrpc: "2.0", id, result: value });
    switch (method) {
      case "initialize": {
        const { protocolVersion } = parameters;
        this.#subscriptionIds = undefined;
        return resultResponse({
          protocolVersion: HANDSHAKE_VERSIONS.find((version) => version === protocolVersion) ??
            HANDSHAKE_VERSIONS[0],
          capabilities: { tools: { listChanged: this.#sendsNotifications } },
          serverInfo: SERVER_INFO,
          instructions: INSTRUCTIONS,
        });
      }
      case "ping":
        return resultResponse({});
      case "tools/list":
        return resultResponse({ tools: await this.#tools.list() });
      case "tools/call": {
        const { name, arguments: toolArguments } = parameters;
        if (typeof name !== "string") {
          return errorResponse(id, JSON_RPC_ERROR_CODES.parameters, "A call needs the name of a tool");
        }
        return resultResponse(
          await this.#tools.call(name, isObject(toolArguments) ? toolArguments : {}, signal),
        );
      }
      default:
        return errorResponse(id, JSON_RPC_ERROR_CODES.method, `This server has no ${method}`);
    }
  }

  async #respondStateless(request: McpRequest, signal: AbortSignal): Promise<McpMessage> {
    const { id, method, parameters } = request;
    const subscriptionIds = this.#subscriptionIds ??= new Set();
    if (method === "subscriptions/listen" && this.#sendsNotifications) {
      const wantsToolChanges = Object(parameters.notifications).toolsListChanged === true;
      if (wantsToolChanges) subscriptionIds.add(id);
      // Send an acknowledgement instead of a response. The request must stay open, because its response would end the
      // subscription.
      const params = {
        ...subscriptionMetaOf(id),
        notifications: wantsToolChanges ? { toolsListChanged: true } : {},
      };
      return { jsonrpc: "2.0", method: "notifications/subscriptions/acknowledged", params };
    }
    const response = method !== "server/discover" ? await this.#respond(request, signal) : {
      jsonrpc: "2.0",
      id,
      result: {
        supportedVersions: [STATELESS_VERSION],
        capabilities: { tools: { listChanged: this.#sendsNotifications } },
        instructions: INSTRUCTIONS,
      },
    };
    if (!isObject(response.result)) return response;
    // Forbid caching, because the tools depend on the caller and may change at any time.
    const cacheFields = method === "tools/call" ? {} : { ttlMs: 0, cacheScope: "private" };
    const result = {
      ...response.result,
      ...cacheFields,
      resultType: "complete",
      _meta: { [`${META_PREFIX}serverInfo`]: SERVER_INFO },
    };
    return { ...response, result };
  }
}

/** Returns the protocol version that a request names. Only requests of {@link STATELESS_VERSION} and later name one. */
function protocolVersionOf({ parameters }: McpRequest): unknown {
  return Object(parameters._meta)[`${META_PREFIX}protocolVersion`];
}

/**
 * Returns an error response if a request's version is not supported, or if its headers do not match its body. The
 * headers must match, because a proxy may make decisions from them.
 */
function refusalOf(request: McpRequest, headers: Sender["headers"]): McpMessage | undefined {
  const { id, method, parameters } = request;
  const version = protocolVersionOf(request);
  if (version !== STATELESS_VERSION) {
    const errorData = { supported: [STATELESS_VERSION, ...HANDSHAKE_VERSIONS], requested: String(version) };
    return {
      jsonrpc: "2.0",
      id,
      error: {
        code: JSON_RPC_ERROR_CODES.version,
        message: "This version is not spoken here",
        data: errorData,
      },
    };
  }
  const expectedHeaders = {
    "mcp-protocol-version": version,
    "mcp-method": method,
    ...method === "tools/call" && { "mcp-name": parameters.name },
  };
  const mismatchedHeader = headers &&
    Object.entries(expectedHeaders).find(([name, value]) => headers.get(name) !== value);
  return mismatchedHeader &&
    errorResponse(
      id,
      JSON_RPC_ERROR_CODES.header,
      `The header ${mismatchedHeader[0]} must say what the message does`,
    );
}

function subscriptionMetaOf(id: unknown): Json {
  return { _meta: { [`${META_PREFIX}subscriptionId`]: id } };
}

function errorResponse(id: unknown, code: number, message: string): McpMessage {
  return { jsonrpc: "2.0", id, error: { code, message } };
}
