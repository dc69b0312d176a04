/**
 * Runs a gateway in your own program, through which browsers, phones and partners call the services of the mesh. `muon
 * api` is built from the same code.
 *
 * ```ts
 * import { connect } from "@muon/muon";
 * import { createGateway } from "@muon/muon/gateway";
 * import { defineWeb } from "@muon/muon/web";
 *
 * await using mesh = await connect();
 * const web = defineWeb({ hosts: ["api.shop.example"], expose: "shop.*" });
 * await using gateway = await createGateway({ mesh, web });
 * Deno.serve((request) => gateway.fetch(request));
 * ```
 *
 * @module
 */

export { createGateway, type Gateway, type GatewayOptions } from "./gateway.ts";
export type { Account, Authorize, AuthorizeRequest } from "../access/authorize.ts";
export type { GatewayHandler, Unrouted } from "../routing/handler.ts";
export { docsPage } from "../openapi/docs_page.ts";
export { events, type EventsOptions } from "../handlers/events.ts";
export { typedCalls } from "../handlers/typed_calls.ts";
export { openApiDocument, openApiHandler, type OpenApiOptions } from "../openapi/openapi.ts";
export type { OpenApiErrors } from "../openapi/openapi_errors.ts";
export { proxy, type ProxyOptions } from "../handlers/proxy.ts";
export { rpc } from "../handlers/rpc.ts";
export { seedApi } from "../handlers/go_micro_api.ts";
export { seedPaths } from "../handlers/go_micro_paths.ts";
export { staticFiles, type StaticFilesOptions } from "../static/static_files.ts";
export type { Exposure } from "../routing/exposure.ts";

// This empty export makes the compiler load the types that users' declaration files need for inferred types.
export type {} from "../inferred.ts";
