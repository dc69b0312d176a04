/**
 * Defines a site. The same definition works in a single process, at a gateway and on the edge.
 *
 * ```ts
 * import { defineWeb, openApiDocument, staticFiles, typedCalls } from "@muon/muon/web";
 *
 * const web = defineWeb({ hosts: ["shop.example"], handlers: [typedCalls, openApiDocument, staticFiles("dist")] });
 * await run(Shop, { web, publicAddress: "127.0.0.1:8080" });
 * ```
 *
 * @module
 */

export type { Web } from "../../runtime/service/web.ts";
export { clientAddressOf } from "../../runtime/base/http/peer_address.ts";
export type { GatewayHandler, Unrouted } from "../routing/handler.ts";
export { docsPage } from "../openapi/docs_page.ts";
export { openApiDocument, openApiHandler, type OpenApiOptions } from "../openapi/openapi.ts";
export type { OpenApiErrors } from "../openapi/openapi_errors.ts";
export { staticFiles, type StaticFilesOptions } from "../static/static_files.ts";
export { typedCalls } from "../handlers/typed_calls.ts";
export { type ConnInfo, getConnInfo } from "./internal/conn_info.ts";
export { defineWeb } from "./define.ts";
export type { ErrorResponse, HonoApp, RouteError, WebOptions } from "./options.ts";
export { openRoute, type OpenRouteOptions } from "./internal/open_route.ts";
export { contextOf } from "./internal/route_context.ts";

// This empty export makes the compiler load the types that users' declaration files need for inferred types.
export type {} from "../inferred.ts";
