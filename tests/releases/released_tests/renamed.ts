/**
 * The private exports that have another name than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * Without an entry, the release's tests would get the release's own code for the old name, and so would no longer test the
 * current code. Types need no entry, because the tests run without a type check. `moved.ts` has the renamed files.
 *
 * @module
 */

import type { Renames } from "./private_names.ts";

/** For each path in the release, the new name for each old name. */
export const RENAMED: Renames = {
  "runtime/rest/body.ts": {
    onlyReads: "isGetOrHead",
    arrivedBody: "bufferedBodyOf",
    received: "readRawBody",
    isJson: "isJsonContentType",
  },
  "runtime/rest/conditional.ts": { withConditions: "applyConditionalHeaders" },
  "runtime/rest/download.ts": { Download: "DownloadCall" },
  "runtime/rest/empty_answer.ts": {
    emptyAnswer: "bodilessResponse",
    headAnswer: "responseToHead",
  },
  "runtime/rest/errors.ts": {
    ID: "REST_ERROR_ID",
    errorText: "restErrorJson",
    wrongField: "invalidFieldError",
    unsupported: "unsupportedMediaError",
    overLimit: "fieldLimitError",
    statusOf: "restStatusOf",
  },
  "runtime/rest/field_tree.ts": { objectOf: "objectFromFields" },
  "runtime/rest/field_value.ts": {
    valueOf: "convertFieldValue",
    fileOf: "convertUpload",
    textOf: "fieldTextOf",
    takesAnyText: "acceptsAnyString",
    jsonOr: "parseJsonOrText",
  },
  "runtime/rest/fields.ts": {
    byteText: "binaryStringOf",
    looseTextOf: "lossyTextOf",
    readFields: "readUrlEncodedFields",
  },
  "runtime/rest/front_door.ts": { wrongMethod: "methodNotAllowedResponse" },
  "runtime/rest/hono_app.ts": { patternsFor: "matchingPatterns" },
  "runtime/rest/input.ts": {
    jsonIn: "tryParseJsonBody",
    inputOf: "restInputOf",
  },
  "runtime/rest/json.ts": { jsonWithin: "jsonForInputs" },
  "runtime/rest/page_warning.ts": {
    POLICY: "CSP_HEADER",
    warningOfPages: "createDownloadCheck",
  },
  "runtime/rest/path_spelling.ts": { checkSpellings: "checkPathSpellings" },
  "runtime/rest/ranges.ts": { withRange: "applyRangeHeader" },
  "runtime/rest/readiness_probe.ts": {
    READINESS: "READINESS_PATH",
    asksForReadiness: "isReadinessProbe",
    readinessAnswer: "readinessResponse",
    ownResponseToProbe: "programResponseToProbe",
  },
  "runtime/rest/reconnect.ts": {
    withRetry: "asRetryEventResponse",
    isInterruption: "isStreamInterruption",
  },
  "runtime/rest/rest_server.ts": {
    ROUTES_ONLY: "ROUTES_ONLY_HEADER",
    routeRows: "editionRouteOptions",
    refuse: "refuseRestRequest",
    withoutInternal: "withoutInternalMetadata",
  },
  "runtime/rest/route_answer.ts": { routeAnswer: "finalizeRouteResponse" },
  "runtime/rest/typed_mark.ts": { markingItems: "withTypedItemMarks" },
  "runtime/rest/web.ts": { OPEN_DOOR: "OPEN_ENTRY_POINT" },
  "runtime/rest/written_request.ts": { isWrittenFor: "matchesTypedCallHeader" },
  "web/access/api_keys.ts": { openKeys: "openApiKeyFile" },
  "web/access/authorize.ts": { namesService: "isAuthServiceName" },
  "web/access/publishing.ts": {
    carriedAccount: "encodeEventAccount",
    publishingAs: "publishOptionsFor",
    checkTopic: "checkAuditTopic",
  },
  "web/access/query_token.ts": {
    headWithToken: "headWithQueryToken",
    requestWithToken: "requestWithQueryToken",
  },
  "web/access/tokens.ts": {
    authOf: "openAuthenticator",
    verifyPublishers: "enablePublisherVerification",
  },
  "web/calls/typed_call.ts": {
    noteOf: "parseTypedCallHeader",
    isFor: "isHeaderForMethod",
    isStale: "hasStaleRoute",
    refuseAstray: "refuseMisroutedCall",
  },
  "web/calls/typed_client.ts": {
    withProgress: "withRetryHints",
    withRoomForBase64: "limitsForBase64",
    untagged: "untagInput",
    methodTimeouts: "methodTimeoutsHandler",
  },
  "web/client/reopen.ts": { reopening: "openWithReconnect" },
  "web/client/response.ts": {
    TOLD: "SITE_ERROR_HINTS",
    sendable: "buildOrRefuse",
    valuesOf: "readResponseValues",
  },
  "web/client/route_calls.ts": { atRoutes: "createRouteCaller" },
  "web/client/route_form.ts": {
    textsOf: "urlTextsOf",
    plainOf: "stripTag",
  },
  "web/client/silence.ts": {
    LONGEST_SILENCE: "SILENCE_TIMEOUT",
    unlessSilent: "withSilenceTimeout",
    timeoutIn: "readMethodTimeout",
  },
  "web/client/tokens.ts": { tokensOf: "createTokenSource" },
  "web/deprecated/as_route.ts": {
    TYPED_CALL: "TYPED_CALL_PARAMETER",
    asRoute: "toRouteRequest",
  },
  "web/deprecated/imitation.ts": { imitation: "imitateRouteRequest" },
  "web/dispatch/recorded_requests.ts": { recording: "withRequestRecording" },
  "web/gateway/asked_methods.ts": { AskedMethods: "MethodPoller" },
  "web/gateway/forward.ts": {
    FIRST_EVENT: "FIRST_EVENT_WAIT",
    forwarder: "createForwarder",
    socketForwarder: "createSocketForwarder",
  },
  "web/gateway/json_outputs.ts": { askingForJson: "jsonOutputOptionFor" },
  "web/gateway/outside_error.ts": { LOGGED: "ALREADY_LOGGED_ERRORS" },
  "web/gateway/queued_calls.ts": {
    queued: "withCallQueue",
    queueFor: "createCallQueue",
    queuedRequests: "createRequestQueue",
  },
  "web/gateway/route_name.ts": { routeNames: "createRouteNamer" },
  "web/gateway/schemas.ts": { Schemas: "SchemaLoader" },
  "web/gateway/unlisted_methods.ts": {
    whyUnlisted: "unlistedReasonOf",
    withMethods: "withDescribedMethods",
  },
  "web/handlers/seed_paths.ts": {
    seedTarget: "goMicroTargetOf",
    seedService: "goMicroServiceOf",
  },
  "web/handlers/seed_request.ts": {
    headersOf: "forwardableHeadersOf",
    pairsOf: "goMicroPairsOf",
  },
  "web/openapi/json_schema.ts": {
    jsonForm: "toJsonRepresentation",
    resolved: "resolveSchemaRefs",
    targetOf: "refTargetOf",
    choicesOf: "unionMembersOf",
  },
  "web/openapi/openapi.ts": { openApi: "buildOpenApiDocument" },
  "web/openapi/openapi_request.ts": {
    BINARY: "BINARY_SCHEMA",
    requestOf: "describeRequest",
  },
  "web/openapi/openapi_schemas.ts": { Components: "OpenApiComponents" },
  "web/openapi/openapi_security.ts": { Security: "OpenApiSecurity" },
  "web/routing/absences.ts": {
    RETRY_AFTER: "RETRY_AFTER_SECONDS",
    notAvailable: "serviceUnavailableError",
  },
  "web/routing/by_name.ts": {
    isTagged: "isTaggedCallByName",
    calledByName: "adaptForCallByName",
  },
  "web/routing/default_headers.ts": {
    withDefaults: "withDefaultHeaders",
    isDefault: "isDefaultHeader",
  },
  "web/routing/exposure.ts": { matchesAny: "patternMatchesAnyRecord" },
  "web/routing/handler.ts": {
    servingGet: "createGetHandler",
    SENT_WHOLE: "WHOLE_BODY_READERS",
    TUNNELING: "TUNNELING_HANDLERS",
  },
  "web/routing/last_resort.ts": { collectingLastResorts: "withLastResortList" },
  "web/routing/passage.ts": {
    socketPassage: "socketMiddlewareView",
    rebuilt: "copyRequestWith",
  },
  "web/routing/request_observer.ts": { observed: "withRequestObserver" },
  "web/routing/routes.ts": { exposed: "createExposedMethod" },
  "web/routing/value_schema.ts": { schemaOf: "schemaOfValueRecord" },
  "web/site/counted_responses.ts": { counting: "withResponseCounting" },
  "web/site/define.ts": {
    settingsOf: "webOptionsOf",
    needsOf: "serverNeedsOf",
  },
  "web/site/error_answer.ts": { errorAnswerBy: "createErrorFormatter" },
  "web/site/hono.ts": {
    ownNotFound: "appNotFoundResponse",
    corsOf: "middlewareCorsOf",
    respondWith: "setHonoResponse",
  },
  "web/site/last_route.ts": { ownPatternOf: "appPatternOf" },
  "web/site/middleware.ts": {
    ROUTE_REQUEST: "ROUTE_REQUEST_KEY",
    Middleware: "MiddlewareRunner",
  },
  "web/site/shown_request.ts": { AppRequests: "AppRequestFactory" },
  "web/site/surprises.ts": { surprises: "routeWarnings" },
  "web/site/typed_refusal.ts": {
    forTypedClient: "toTypedClientError",
    corsFor: "refusalCorsHeaders",
  },
  "web/static/disk_folder.ts": {
    mayComeLater: "isMissingUnderDev",
    statsOf: "fileStatsOf",
  },
  "web/static/spelling.ts": {
    needsOneSpelling: "needsCanonicalPath",
    spellingOf: "canonicalPathOf",
  },
};
