/**
 * The types that appear in the signatures of `gateway` and `web`. The compiler refers to them in your declaration
 * files; you need not import them.
 *
 * @module
 */

export type { HttpMethod, HttpRoute, Upload } from "../runtime/base/model/http_route.ts";
export type { FileFields, Schema, Shape } from "../runtime/base/schema/json_shape.ts";
export type { Reading, RequestBody } from "./rest/body.ts";
export type { AppRoute } from "../runtime/service/hono_app.ts";
export type { InputTarget, RequestParts } from "./rest/input.ts";
export type { RestTarget } from "./rest/rest_server.ts";
export type { OutputTarget } from "./rest/route_response.ts";
export type { StreamTarget } from "./rest/route_events.ts";
export type { RouteMatch } from "./rest/route_table.ts";
export type { Recheck } from "../runtime/server/guard.ts";
export type { Absences } from "./routing/missing_services.ts";
export type { Account } from "./access/accounts.ts";
export type { AdmissionOptions } from "./access/admission.ts";
export type { Called } from "./access/authorize.ts";
export type { GatewayCatalog, Passed } from "./routing/handler.ts";
export type { ExposedMethod, RouteConflict, Routes } from "./routing/routes.ts";
export type { Catalog, CatalogOptions } from "./gateway/catalog.ts";
