/**
 * The files that have moved or gone since the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * ```ts
 * "os/outbox/relay.ts": "os/outbox/relay/relay.ts",
 * "runtime/broker/nats/": "engines/nats/broker/",
 * "runtime/util/unused.ts": null,
 * ```
 *
 * Each source file that is no longer at its place needs an entry. Tests and their helpers need none, because the task runs
 * the release's own copies.
 *
 * @module
 */

import type { Moves } from "./places.ts";

/** The new path for each path of the release, sorted by the old path. */
export const MOVED: Moves = {
  "adapters/node/kv_check.ts": null,
  "toolkit/browser/": "web/client/",
  "toolkit/gateway/absences.ts": "web/routing/absences.ts",
  "toolkit/gateway/accounts.ts": "web/access/accounts.ts",
  "toolkit/gateway/admission.ts": "web/access/admission.ts",
  "toolkit/gateway/api_door.ts": "web/routing/api_door.ts",
  "toolkit/gateway/api_keys.ts": "web/access/api_keys.ts",
  "toolkit/gateway/authorize.ts": "web/access/authorize.ts",
  "toolkit/gateway/backend.ts": "web/calls/backend.ts",
  "toolkit/gateway/browser_calls.ts": "web/calls/browser_calls.ts",
  "toolkit/gateway/by_name.ts": "web/routing/by_name.ts",
  "toolkit/gateway/checked_socket.ts": "web/access/checked_socket.ts",
  "toolkit/gateway/client_address.ts": "web/access/client_address.ts",
  "toolkit/gateway/default_headers.ts": "web/routing/default_headers.ts",
  "toolkit/gateway/forward.ts": "web/gateway/forward.ts",
  "toolkit/gateway/gateway.ts": "web/gateway/gateway.ts",
  "toolkit/gateway/handler.ts": "web/routing/handler.ts",
  "toolkit/gateway/handlers/": "web/handlers/",
  "toolkit/gateway/handlers/docs_page.ts": "web/openapi/docs_page.ts",
  "toolkit/gateway/handlers/openapi.ts": "web/openapi/openapi.ts",
  "toolkit/gateway/handlers/openapi_errors.ts": "web/openapi/openapi_errors.ts",
  "toolkit/gateway/handlers/openapi_request.ts": "web/openapi/openapi_request.ts",
  "toolkit/gateway/handlers/openapi_responses.ts": "web/openapi/openapi_responses.ts",
  "toolkit/gateway/handlers/openapi_schemas.ts": "web/openapi/openapi_schemas.ts",
  "toolkit/gateway/handlers/openapi_security.ts": "web/openapi/openapi_security.ts",
  "toolkit/gateway/handlers/static_files.ts": "web/static/static_files.ts",
  "toolkit/gateway/inferred.ts": "web/inferred.ts",
  "toolkit/gateway/json_outputs.ts": "web/gateway/json_outputs.ts",
  "toolkit/gateway/last_resort.ts": "web/routing/last_resort.ts",
  "toolkit/gateway/mesh_backend.ts": "web/gateway/mesh_backend.ts",
  "toolkit/gateway/method_calls.ts": "web/calls/method_calls.ts",
  "toolkit/gateway/mod.ts": "web/gateway/mod.ts",
  "toolkit/gateway/prefix.ts": "web/routing/prefix.ts",
  "toolkit/gateway/public_methods.ts": "web/access/public_methods.ts",
  "toolkit/gateway/publishing.ts": "web/gateway/publishing.ts",
  "toolkit/gateway/query_token.ts": "web/access/query_token.ts",
  "toolkit/gateway/queued_calls.ts": "web/gateway/queued_calls.ts",
  "toolkit/gateway/rate_limit.ts": "web/access/rate_limit.ts",
  "toolkit/gateway/recorded_requests.ts": "web/routing/recorded_requests.ts",
  "toolkit/gateway/route_name.ts": "web/routing/route_name.ts",
  "toolkit/gateway/routes.ts": "web/routing/routes.ts",
  "toolkit/gateway/schemas.ts": "web/gateway/schemas.ts",
  "toolkit/gateway/sent_headers.ts": "web/access/sent_headers.ts",
  "toolkit/gateway/site/": "web/site/",
  "toolkit/gateway/site/as_route.ts": "web/deprecated/as_route.ts",
  "toolkit/gateway/site/imitation.ts": "web/deprecated/imitation.ts",
  "toolkit/gateway/sockets.ts": "web/calls/sockets.ts",
  "toolkit/gateway/static/": "web/static/",
  "toolkit/gateway/tokens.ts": "web/access/tokens.ts",
  "toolkit/gateway/typed_call.ts": "web/calls/typed_call.ts",
  "toolkit/gateway/typed_input.ts": "web/calls/typed_input.ts",
  "toolkit/gateway/versions.ts": "web/gateway/versions.ts",
  "toolkit/inspect/asked_methods.ts": "web/gateway/asked_methods.ts",
  "toolkit/inspect/catalog.ts": "web/gateway/catalog.ts",
  "toolkit/inspect/describe_nodes.ts": "web/gateway/describe_nodes.ts",
  "toolkit/inspect/exposure.ts": "web/routing/exposure.ts",
  "toolkit/inspect/json_schema.ts": "web/openapi/json_schema.ts",
  "toolkit/inspect/unlisted_methods.ts": "web/gateway/unlisted_methods.ts",
  "toolkit/inspect/value_schema.ts": "web/openapi/value_schema.ts",
  "toolkit/process/command_error.ts": "runtime/config/command_error.ts",
  "toolkit/process/file_error.ts": "runtime/system/file_error.ts",
  "toolkit/process/flag_list.ts": "runtime/config/flag_list.ts",
  "toolkit/process/option_error.ts": "runtime/config/option_error.ts",
  "toolkit/serving/outside_error.ts": "web/gateway/outside_error.ts",
  "toolkit/serving/page_files.ts": "web/static/page_files.ts",
  "toolkit/serving/page_policy.ts": "web/routing/page_policy.ts",
  "toolkit/serving/request_observer.ts": "web/routing/request_observer.ts",
  "toolkit/web/": "toolkit/dashboard/",
};
