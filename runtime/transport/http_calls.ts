/**
 * Calls over plain HTTP, for the entry points that serve or make them without the transport `http`.
 *
 * @module
 */

export { unrepeatable } from "./http/connection.ts";
export { httpStatus, httpStatusOf, MAX_DETAILS } from "./http/errors.ts";
export { CallHeaders, isTransport, timeoutOf } from "./http/headers.ts";
export { HttpCall, type HttpCallOptions } from "./http/inbound.ts";
export { type AnswerForm, formOf, type KnownType, knownType } from "./http/response_form.ts";
export { errorHeaders, type HeaderRecord, responseHeaders } from "./http/responses.ts";
export { HttpServer } from "./http/server.ts";
export type { StreamFormat } from "./http/stream_format.ts";
export { LAST_EVENT, SERVER_SENT_EVENTS } from "./http/text_stream.ts";
export { joinVary } from "./http/vary.ts";
