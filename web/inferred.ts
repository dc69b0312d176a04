/**
 * The types that appear in the signatures of `gateway` and `web`. The compiler refers to them in your declaration
 * files; you need not import them.
 *
 * @module
 */

export type { HttpMethod, HttpRoute } from "../runtime/model/http_route.ts";
export type { FileFields, Schema, Shape } from "../runtime/model/schema/json_shape.ts";
export type { Reading, RequestBody } from "../runtime/rest/body.ts";
export type { AppRoute } from "../runtime/rest/hono_app.ts";
export type { InputTarget, RequestParts } from "../runtime/rest/input.ts";
export type { RestTarget } from "../runtime/rest/rest_server.ts";
export type { OutputTarget } from "../runtime/rest/route_response.ts";
export type { StreamTarget } from "../runtime/rest/route_events.ts";
export type { RouteMatch } from "../runtime/rest/route_table.ts";
export type { Recheck } from "../runtime/server/rechecks.ts";
export type { Absences } from "./routing/missing_services.ts";
export type { Account } from "./access/accounts.ts";
export type { AdmissionOptions } from "./access/admission.ts";
export type { Called } from "./access/authorize.ts";
export type { GatewayCatalog, Passed } from "./routing/handler.ts";
export type { ExposedMethod, RouteConflict, Routes } from "./routing/routes.ts";
export type { Catalog, CatalogOptions } from "./gateway/catalog.ts";
export type { Upload } from "../runtime/model/upload.ts";
