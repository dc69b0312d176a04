/**
 * Gives each caller of `muon mcp --mcp_auth` the tools that it may use, and tells OAuth clients where to sign in.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9728 | RFC 9728}.
 *
 * @module
 */

import type { Mesh } from "../../mod.ts";
import {
  type Called,
  exposureFor,
  type IdentifiedCaller,
  type Identify,
  identifyAndRemember,
  metadataOf,
} from "../../web/access/authorize.ts";
import { refuseRestRequest } from "../../web/rest/rest_server.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { MeshTools, type MeshToolsOptions } from "./tools.ts";

const METADATA_PATH = "/.well-known/oauth-protected-resource";

/** Options of {@link createPerCallerHandler}. */
export interface PerCallerHandlerOptions {
  /** Identifies the caller from the credentials of a request. */
  readonly identify: Identify;
  /** The options for the full set of tools, from which each caller gets those that it may use. */
  readonly tools: MeshToolsOptions;
  /** URLs of the providers at which clients can sign in. */
  readonly issuers: readonly string[];
  /** The host name by which clients reach the server through a proxy that terminates TLS. */
  readonly host: string | undefined;
}

/** Returns a request handler that identifies the caller, and passes the request on with that caller's tools. */
export function createPerCallerHandler(
  respond: (request: Request, tools: MeshTools) => Promise<Response>,
  { identify, tools, issuers, host }: PerCallerHandlerOptions,
): (request: Request) => Promise<Response> {
  return async (request) => {
    const url = new URL(request.url);
    const origin = url.hostname === host ? `https://${url.host}` : url.origin;
    if (issuers.length > 0 && (url.pathname === METADATA_PATH || url.pathname === `${METADATA_PATH}/mcp`)) {
      return Response.json({ resource: `${origin}/mcp`, authorization_servers: issuers });
    }
    const readHeader = (name: string) => request.headers.get(name);
    let identifiedCaller: IdentifiedCaller;
    try {
      identifiedCaller = await identifyAndRemember(identify, readHeader);
    } catch (error) {
      const response = responseOf(refuseRestRequest(request, error));
      if (response.status === 401 && issuers.length > 0) {
        response.headers.set("www-authenticate", `Bearer resource_metadata="${origin}${METADATA_PATH}/mcp"`);
      }
      return response;
    }
    const metadata = metadataOf(identifiedCaller.caller, readHeader("authorization"));
    return await respond(request, toolsOfCaller(tools, identifiedCaller, metadata));
  };
}

function toolsOfCaller(
  toolsOptions: MeshToolsOptions,
  { caller, current }: IdentifiedCaller,
  metadata: Readonly<Record<string, string>>,
): MeshTools {
  const mesh: MeshToolsOptions["mesh"] = {
    use: (resource) => toolsOptions.mesh.use(resource),
    call: (...[service, endpoint, input, options]: Parameters<Mesh["call"]>) =>
      toolsOptions.mesh.call(service, endpoint, input, { ...options, metadata }),
  };
  const exposure = exposureFor(caller, toolsOptions.exposure);
  const recheck = async (called: Called): Promise<void> => {
    const refusal = (await current()).refusal(called);
    if (refusal !== undefined) throw refusal;
  };
  return new MeshTools({ ...toolsOptions, mesh, exposure, recheck });
}
