/**
 * Calls over plain HTTP at routes: what the gateway in `toolkit/gateway/` is made of. Services use the same parts at their
 * public port.
 *
 * @module
 */

export { HTTP_DOWNLOAD, type HttpRoute, parseHttpRoute } from "../../runtime/model/http_route.ts";
export { MuonError } from "../../runtime/model/errors.ts";
export { withNativeTypes } from "../../runtime/model/schema/json_input.ts";
export { Shape } from "../../runtime/model/schema/json_shape.ts";
export { LIMITS, type Limits, limitsOf } from "../../runtime/model/policy.ts";
export {
  formFields,
  isJson,
  readRequestBody,
  refuseBodyOfGet,
  type RequestBody,
} from "../../runtime/rest/body.ts";
export { headersWithCookieToken, requestWithCookieToken } from "../../runtime/rest/cookie_token.ts";
export { errorText, refusal, statusOf, unsupported } from "../../runtime/rest/errors.ts";
export {
  type Answer,
  type Arrival,
  type DoorPolicy,
  FrontDoor,
  pathOf,
  routeMethod,
  type Visit,
  wrongMethod,
} from "../../runtime/rest/front_door.ts";
export { isEventSource } from "../../runtime/rest/reconnect.ts";
export { textOf } from "../../runtime/rest/field_value.ts";
export { readFields, textReader } from "../../runtime/rest/fields.ts";
export { JSON_CODEC, jsonForOutputs, jsonWithin } from "../../runtime/rest/json.ts";
export { inputOf, jsonIn, type Schema } from "../../runtime/rest/input.ts";
export {
  headersForRoute,
  refuse,
  RestServer,
  type RestTarget,
  routeOptions,
  ROUTES_ONLY,
  withoutInternal,
} from "../../runtime/rest/rest_server.ts";
export { type RouteMatch, RouteTable, sameRequests } from "../../runtime/rest/route_table.ts";
export { Cors, pageHeaders, parseOrigin } from "../../runtime/system/cors.ts";
export type {
  BareAnswer,
  BareRequest,
  MessageSocket,
  ProxyAnswer,
  RequestHead,
} from "../../runtime/system/host.ts";
export { pathOfUrl } from "../../runtime/system/request_path.ts";
export { responseOf } from "../../runtime/system/response.ts";
export { encodeValue } from "../../runtime/transport/header_values.ts";
export { CallHeaders, isTransport } from "../../runtime/transport/http/headers.ts";
export type { HttpCall } from "../../runtime/transport/http/inbound.ts";
export { joinVary } from "../../runtime/transport/http/vary.ts";
export type { IncomingCall } from "../../runtime/transport/transport.ts";
export { isPromise, isStream } from "../../runtime/util/async.ts";
export { readBody } from "../../runtime/util/body.ts";
export { looseText, utf8 } from "../../runtime/util/bytes.ts";
export { MappedStream } from "../../runtime/util/map_stream.ts";
export { PushIterator } from "../../runtime/util/push_iterator.ts";
export { type Rate, RateLimit } from "../../runtime/util/rate_limit.ts";
export { addBackpressure } from "../../runtime/util/tls_backpressure.ts";
