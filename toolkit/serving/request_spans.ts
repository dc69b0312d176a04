/**
 * Creates an OpenTelemetry span for each request of a server, following the
 * {@link https://opentelemetry.io/docs/specs/semconv/http/http-spans/ | conventions for HTTP}.
 *
 * @module
 */

import { Metadata } from "../../runtime/base/model/metadata.ts";
import { TRACEPARENT, validTraceparent } from "../../runtime/base/model/trace.ts";
import type { OpenTelemetry } from "../../runtime/tracing/open_telemetry.ts";
import type { RequestObserver } from "../../web/routing/request_observer.ts";

/**
 * The HTTP methods that are recorded by name. Any other method is recorded as `_OTHER`, so that callers cannot create
 * an unlimited number of names.
 */
const KNOWN_HTTP_METHODS: readonly string[] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/** Returns the observer that creates the spans. The calls that a request causes become children of its span. */
export function requestSpans(telemetry: OpenTelemetry, scheme: "http" | "https"): RequestObserver {
  return async ({ request, path, route: name }, respond) => {
    const headers = new Map<string, string>();
    request.headers.forEach((value, key) => headers.set(key, value));
    const method = KNOWN_HTTP_METHODS.includes(request.method) ? request.method : undefined;
    const route = name?.slice(name.indexOf("/"));
    const span = telemetry.serve({
      name: [method ?? "HTTP", route ?? []].flat().join(" "),
      attributes: {
        "http.request.method": method ?? "_OTHER",
        "url.path": path,
        "url.scheme": scheme,
        ...route !== undefined && { "http.route": route },
      },
    }, { traceparent: validTraceparent(headers.get(TRACEPARENT)), metadata: Metadata.trusted(headers) });
    let status = 500;
    try {
      const response = await span.within(respond);
      status = response.status;
      return response;
    } finally {
      span.end({ "http.response.status_code": status }, status >= 500 ? String(status) : undefined);
    }
  };
}
