/**
 * Lists the fields that are known to change between the calls of one caller. The lists need not be complete: a field
 * that is missing here leads to a cache miss or a refused retry, never to a wrong response.
 *
 * @module
 */

import type { Metadata } from "../../runtime/model/metadata.ts";

/** Matches the metadata keys that identify a single attempt of a call, such as trace and request ids. */
export const ATTEMPT_METADATA: RegExp = anyOf(
  "idempotency-key|muon-(?:edge-proof|fence|proof)|(?:x-)?micro-id",
  "trace(?:parent|state)|b3|x-b3-.*|x-datadog-.*|sentry-trace|(?:x-amzn|uber)-trace-id",
  "x-cloud-trace-context|(?:x-)?(?:request|correlation)-id|cf-ray|x-amz-cf-id",
  "x-request-start|x-envoy-(?:attempt-count|expected-rq-timeout-ms)",
);

/** Matches the metadata keys that describe the HTTP client and the proxies between it and the service. */
export const CLIENT_METADATA: RegExp = anyOf(
  "muon-client-address|user-agent|cache-control|pragma|priority|x-envoy-external-address",
  "via|forwarded|x-forwarded-(?:for|port|proto)|(?:x-real|true-client|cf-connecting)-ip",
);

/**
 * Matches further metadata keys that platforms and HTTP clients change in a retry. Only `once` ignores these keys, and
 * only if no code reads them.
 */
export const RETRY_METADATA: RegExp = anyOf(
  "postman-token|amz-sdk-(?:invocation-id|request)|x-(?:stainless-)?retry-count|date|referer|newrelic",
  "x-vercel-(?:id|ip-.*|(?:forwarded|proxied)-for|proxy-signature(?:-ts)?)|x-azure-ref|x-arr-log-id",
  "(?:fly|x-nf|x-ms-client)-request-id|fly-client-ip|x-nf-client-connection-ip|cloudfront-viewer-address",
);

/** Matches the names of the cookies that analytics tools and load balancers set. */
const CHANGING_COOKIES = anyOf("_ga(?:_.*)?|_gat(?:_.*)?|_gid|_fbp|_dd_s|__cf_bm|AWSALB(?:CORS)?");

/**
 * Matches the names of claims that hold a list whose order does not matter. A name may have a namespace, as in
 * `cognito:groups`.
 */
export const UNORDERED_CLAIMS: RegExp = anyOf(
  "(?:.*[:/])?(?:groups|roles|permissions|entitlements)|scopes?|scp|aud|amr",
);

/** Matches the claims that hold the times and ids of a single token. `uti`, `aio` and `rh` come from Microsoft Entra. */
export const TOKEN_CLAIMS: RegExp = anyOf("iat|nbf|exp|auth_time|jti|nonce|at_hash|c_hash|uti|aio|rh");

/** Matches the claims that identify a login session. */
export const SESSION_CLAIMS: RegExp = anyOf("sid|session_state|origin_jti|event_id");

/** Matches the claims from which an account's scopes are read by default. */
export const SCOPE_CLAIMS: RegExp = anyOf("scope|scp");

/**
 * Returns the metadata that matches neither {@link ATTEMPT_METADATA} nor {@link CLIENT_METADATA}. The union of these
 * two lists must never change, because nodes of earlier releases compare a stored digest of the result.
 */
export function stableMetadataOf(metadata: Metadata): Readonly<Record<string, string>> {
  return Object.fromEntries(
    [...metadata.bare].filter(([key]) => !ATTEMPT_METADATA.test(key) && !CLIENT_METADATA.test(key)),
  );
}

/** Returns a `baggage` header without the members in which Sentry describes its trace. */
export function baggageWithoutTrace(baggage = ""): string {
  return baggage.split(",").map((member) => member.trim()).filter((member) => !member.startsWith("sentry-"))
    .join();
}

/** Returns a `cookie` header without the cookies of analytics tools and load balancers, which change between requests. */
export function cookiesWithoutAnalytics(cookies: string): string {
  return cookies.split(";").map((cookie) => cookie.trim())
    .filter((cookie) => !CHANGING_COOKIES.test(cookie.split("=", 1)[0]!)).join(";");
}

function anyOf(...patterns: readonly string[]): RegExp {
  return new RegExp(`^(?:${patterns.join("|")})$`);
}
