/**
 * The transport Streamable HTTP of the Model Context Protocol.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { MuonError } from "../../runtime/model/errors.ts";
import { readBody } from "../../runtime/util/body.ts";
import { CODES, MAX_MESSAGE, type McpServer } from "./protocol.ts";

const SESSION = "mcp-session-id";

/**
 * Handles a message that came as the body of a request.
 *
 * Each client numbers its requests from the start, so a cancellation needs to know whose it is. A client gets a random
 * session id for that. Nothing is stored for it, and it stays valid after a restart.
 */
export async function respond(request: Request, server: McpServer): Promise<Response> {
  if (new URL(request.url).pathname !== "/mcp") {
    return new Response("The tools are at /mcp\n", { status: 404 });
  }
  // There is no stream of notifications.
  if (request.method !== "POST") return new Response(null, { status: 405, headers: { allow: "POST" } });
  let body: Uint8Array;
  try {
    body = await readBody(request, { limit: MAX_MESSAGE, what: "input", id: "muon.mcp" });
  } catch (error) {
    return Response.json(MuonError.from(error), { status: 413 });
  }
  const session = request.headers.get(SESSION) ?? randomUUID();
  const response = await server.handle(body, { signal: request.signal, session, headers: request.headers });
  if (response === undefined) return new Response(null, { status: 202 });
  const code = "error" in response ? Object(response.error).code : undefined;
  if (code === CODES.header || code === CODES.version) return Response.json(response, { status: 400 });
  const begins = "result" in response && "protocolVersion" in Object(response.result);
  return Response.json(response, { headers: begins ? { [SESSION]: session } : {} });
}
