/**
 * Serves `/readyz` at a public port and at a gateway. Anyone can reach this path, so the response has no details, and a
 * request starts no health check.
 *
 * @module
 */

import type { BareAnswer, RequestHead } from "../../runtime/base/http/host.ts";
import { withoutQuery } from "../../runtime/base/http/request_path.ts";
import { responseToHead } from "./empty_response.ts";

/** The path of the readiness probe. */
export const READINESS_PATH = "/readyz";

/** Whether a request is a readiness probe. */
export function isReadinessProbe({ method, path }: Pick<RequestHead, "method" | "path">): boolean {
  return (method === "GET" || method === "HEAD") && withoutQuery(path) === READINESS_PATH;
}

/** Returns the response to a readiness probe, whose HTTP method is `GET` or `HEAD`. */
export function readinessResponse(method: string, isReady: boolean): BareAnswer {
  const response = {
    status: isReady ? 200 : 503,
    headers: { "content-type": "application/json", "cache-control": "no-store" },
    body: isReady ? '{"status":"ready"}' : '{"status":"not ready"}',
  };
  return method === "HEAD" ? responseToHead(response) : response;
}
