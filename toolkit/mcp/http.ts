/**
 * Serves the Model Context Protocol over HTTP.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { readBody } from "../../runtime/base/http/body.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { readJson } from "../../runtime/base/util/json.ts";
import { jsonLine } from "../cli/view/json.ts";
import {
  createMcpServer,
  MAX_MCP_MESSAGE_SIZE,
  type McpInterceptor,
  type McpSdk,
  refusalOf,
} from "./protocol.ts";
import type { MeshTools } from "./tools.ts";

/** The JSON-RPC error code for a header that contradicts the body. */
const HEADER_MISMATCH = -32020;

const BATCH_TOO_LARGE_MESSAGE = "The request has run, but its result was left out: " +
  `the results of a batch may have ${MAX_MCP_MESSAGE_SIZE} bytes together`;

/** Handles MCP messages that arrive as the bodies of HTTP requests. */
export class McpHttpHandler {
  readonly #sdk: McpSdk;
  /** The abort controllers of the running requests of the versions before 2026-07-28, by client and request id. */
  readonly #runningRequests = new Map<string, AbortController>();

  constructor(sdk: McpSdk) {
    this.#sdk = sdk;
  }

  /** Responds to a request, with the tools that its caller may use. */
  async handle(request: Request, tools: MeshTools): Promise<Response> {
    const sdk = this.#sdk;
    if (new URL(request.url).pathname !== "/mcp") {
      return new Response("The tools are at /mcp\n", { status: 404 });
    }
    // Refuse `GET` too, because this server offers no stream of notifications over HTTP.
    if (request.method !== "POST") return new Response(null, { status: 405, headers: { allow: "POST" } });
    let body: Uint8Array;
    try {
      body = await readBody(request, { limit: MAX_MCP_MESSAGE_SIZE, what: "input", id: "muon.mcp" });
    } catch (error) {
      return Response.json(MuonError.from(error), { status: 413 });
    }
    let parsedBody: unknown;
    try {
      // Parse the body here, because the SDK would round long integers.
      parsedBody = readJson(text(body));
    } catch {
      return Response.json(refusalOf(sdk.PARSE_ERROR, "The message is not JSON"), { status: 400 });
    }
    if (await sdk.isLegacyRequest(request, parsedBody)) {
      return await this.#handleLegacy(request, parsedBody, tools);
    }
    return await sdk.createMcpHandler(() => createMcpServer(sdk, { tools })).fetch(request, { parsedBody });
  }

  /**
   * Handles a message or a batch of the versions before 2026-07-28, in which a client cancels by another request.
   *
   * Each client gets a random session id. A cancellation needs it to find the right request, because different clients
   * use the same request ids. The SDK's own sessions are not used, because they stay in memory until their clients
   * delete them, and are lost in a restart.
   */
  async #handleLegacy(request: Request, parsedBody: unknown, tools: MeshTools): Promise<Response> {
    const { headers } = request;
    // The SDK checks this header only in later versions, but a proxy may make decisions from it in any version.
    const method = headers.get("mcp-method");
    if (method !== null && [parsedBody].flat().some((message) => Object(message).method !== method)) {
      const refusal = refusalOf(HEADER_MISMATCH, "The header mcp-method must say what the message does");
      return Response.json(refusal, { status: 400 });
    }
    const sessionId = headers.get("mcp-session-id") ?? randomUUID();
    const keyOf = (id: unknown) =>
      jsonLine([headers.get("authorization"), headers.get("x-api-key"), sessionId, id]);
    const isBatch = Array.isArray(parsedBody);
    let isCancelled = false;
    let remainingBytes = MAX_MCP_MESSAGE_SIZE;
    const intercept: McpInterceptor = async ({ id }, run) => {
      const controller = new AbortController();
      this.#runningRequests.set(keyOf(id), controller);
      try {
        const result = await run(AbortSignal.any([request.signal, controller.signal]));
        const size = isBatch ? utf8(JSON.stringify(result)).length : 0;
        if (size > remainingBytes) throw new Error(BATCH_TOO_LARGE_MESSAGE);
        remainingBytes -= size;
        return result;
      } finally {
        this.#runningRequests.delete(keyOf(id));
        isCancelled = controller.signal.aborted;
      }
    };
    const server = createMcpServer(this.#sdk, { tools, intercept });
    server.setNotificationHandler(
      "notifications/cancelled",
      ({ params }) => this.#runningRequests.get(keyOf(params.requestId))?.abort(),
    );
    const transport = new this.#sdk.WebStandardStreamableHTTPServerTransport({
      enableJsonResponse: true,
      sessionIdGenerator: this.#sdk.isInitializeRequest(parsedBody) ? () => sessionId : undefined,
    });
    await server.connect(transport);
    // The transport refuses a client that does not accept streams, although it sends none here.
    const acceptingHeaders = new Headers(headers);
    acceptingHeaders.set("accept", "application/json, text/event-stream");
    const response = await transport.handleRequest(
      new Request(request.url, { method: "POST", headers: acceptingHeaders }),
      { parsedBody },
    );
    return isCancelled && !isBatch ? new Response(null, { status: 202 }) : response;
  }
}
