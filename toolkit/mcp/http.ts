/**
 * The Streamable HTTP transport of the Model Context Protocol.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { JSON_RPC_ERROR_CODES, MAX_MCP_MESSAGE_SIZE, type McpServer } from "./protocol.ts";

const SESSION_HEADER = "mcp-session-id";

/**
 * Handles an MCP message that arrives as the body of an HTTP request.
 *
 * Each client gets a random session id. A cancellation needs it to find the right request, because different clients
 * use the same request ids. Nothing is stored for a session, so its id stays valid after a restart.
 */
export async function handleMcpRequest(request: Request, server: McpServer): Promise<Response> {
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
  const sessionId = request.headers.get(SESSION_HEADER) ?? randomUUID();
  const response = await server.handle(body, {
    signal: request.signal,
    session: sessionId,
    headers: request.headers,
  });
  if (response === undefined) return new Response(null, { status: 202 });
  const errorCode = "error" in response ? Object(response.error).code : undefined;
  if (errorCode === JSON_RPC_ERROR_CODES.header || errorCode === JSON_RPC_ERROR_CODES.version) {
    return Response.json(response, { status: 400 });
  }
  const isInitializeResult = "result" in response && "protocolVersion" in Object(response.result);
  return Response.json(response, { headers: isInitializeResult ? { [SESSION_HEADER]: sessionId } : {} });
}
