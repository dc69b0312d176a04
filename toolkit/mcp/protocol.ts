/**
 * Offers muon's tools through the official SDK of the {@link https://modelcontextprotocol.io | Model Context Protocol}.
 *
 * @module
 */

import type { CallToolResult, ListToolsResult, RequestId, Server } from "@modelcontextprotocol/server";
import { type ImportPackage, loadPackage, rethrow } from "../../runtime/base/system/packages.ts";
import { errorForOutside } from "../../runtime/base/model/outside_error.ts";
import { VERSION } from "../cli/version.ts";
import type { MeshTools } from "./tools.ts";

/** The exports of the SDK. */
export type McpSdk =
  & typeof import("@modelcontextprotocol/server")
  & typeof import("@modelcontextprotocol/server/stdio");

/** The largest message that is read, in bytes. It also limits the total size of the results of a batch. */
export const MAX_MCP_MESSAGE_SIZE = 4_194_304;

const INSTRUCTIONS =
  "Each tool calls a method of a running service. If a call fails, its text says which argument is " +
  "wrong: correct it and call again.";

/** Wraps the work for a request. `run` does that work, until the signal that it is given aborts. */
export type McpInterceptor = <T>(
  request: { readonly id: RequestId; readonly signal: AbortSignal },
  run: (signal: AbortSignal) => Promise<T>,
) => Promise<T>;

/** Options of {@link createMcpServer}. */
export interface McpServerOptions {
  readonly tools: MeshTools;
  /** Whether the client is told that it will be notified when the tools change. @default {false} */
  readonly notifies?: boolean;
  /** Wraps the listing and the calls of tools. @default {nothing} */
  readonly intercept?: McpInterceptor;
}

/**
 * Loads the SDK.
 *
 * @throws {PackageError} If it is not installed.
 */
export async function loadMcpSdk(): Promise<McpSdk> {
  const loadPart = (load: ImportPackage) =>
    loadPackage<McpSdk>("@modelcontextprotocol/server", { neededBy: "muon mcp", load });
  const main = await loadPart(async () => {
    try {
      return await import("@modelcontextprotocol/server");
    } catch (error) {
      rethrow(error);
    }
  });
  const stdio = await loadPart(async () => {
    try {
      return await import("@modelcontextprotocol/server/stdio");
    } catch (error) {
      rethrow(error);
    }
  });
  return { ...main, ...stdio };
}

/** Returns a server for one connection, or for one HTTP request. */
export function createMcpServer(
  sdk: McpSdk,
  { tools, notifies = false, intercept = ({ signal }, run) => run(signal) }: McpServerOptions,
): Server {
  // Use the low-level class, because `McpServer` needs each tool to be registered, and validates its arguments itself.
  const server = new sdk.Server({ name: "muon", version: VERSION }, {
    capabilities: { tools: { listChanged: notifies } },
    instructions: INSTRUCTIONS,
  });
  const respond: McpInterceptor = (request, run) =>
    intercept(request, (signal) =>
      run(signal).catch((error) => {
        // Replace the error, because the SDK sends the message of any error to the client.
        throw new Error(errorForOutside(error, "muon.mcp").detail);
      }));
  server.setRequestHandler(
    "tools/list",
    (_, { mcpReq }) => respond(mcpReq, async () => ({ tools: await tools.list() }) as ListToolsResult),
  );
  server.setRequestHandler(
    "tools/call",
    ({ params: { name, arguments: args = {} } }, { mcpReq }) =>
      respond(mcpReq, async (signal) => await tools.call(name, args, signal) as CallToolResult),
  );
  return server;
}

/** Returns the response to a message that is refused before the SDK sees it. */
export function refusalOf(code: number, message: string): object {
  return { jsonrpc: "2.0", id: null, error: { code, message } };
}
