/**
 * The response of a site whose service is not running.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { asRetryEventResponse, isEventSource } from "./reconnect.ts";
import { refuseRestRequest } from "./rest_server.ts";

/**
 * Returns the response for a service that is not running. An `EventSource` gets a response that tells it to retry: the
 * other server is still up, and the `EventSource` would treat its 503 as final.
 */
export function unavailable(request: Request, reason: string): Response {
  const error = new MuonError("unavailable", reason, { id: "muon.service", notProcessed: true });
  const response = refuseRestRequest(request, error, { headers: { "retry-after": "1" } });
  return responseOf(isEventSource(request) ? asRetryEventResponse(response) : response);
}
