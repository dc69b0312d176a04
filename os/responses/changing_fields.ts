/**
 * The fields that are known to change between the calls of one caller. The lists need not be complete: a field that is
 * missing here leads to a miss or a refusal, never to a wrong response.
 *
 * @module
 */

import type { Metadata } from "../../runtime/model/metadata.ts";

/** Metadata that identifies one attempt. */
export const ATTEMPT_METADATA: RegExp = anyOf(
  "idempotency-key|muon-(?:edge-proof|fence|proof)|(?:x-)?micro-id",
  "trace(?:parent|state)|b3|x-b3-.*|x-datadog-.*|sentry-trace|(?:x-amzn|uber)-trace-id",
  "x-cloud-trace-context|(?:x-)?(?:request|correlation)-id|cf-ray|x-amz-cf-id",
  "x-request-start|x-envoy-(?:attempt-count|expected-rq-timeout-ms)",
);

/** Metadata that describes the HTTP client and its way to the service. */
export const CLIENT_METADATA: RegExp = anyOf(
  "muon-client-address|user-agent|cache-control|pragma|priority|x-envoy-external-address",
  "via|forwarded|x-forwarded-(?:for|port|proto)|(?:x-real|true-client|cf-connecting)-ip",
);

/** Further metadata that platforms and HTTP clients change in a retry. Only `once` ignores it, and only if it is not read. */
export const RETRY_METADATA: RegExp = anyOf(
  "postman-token|amz-sdk-(?:invocation-id|request)|x-(?:stainless-)?retry-count|date|referer|newrelic",
  "x-vercel-(?:id|ip-.*|(?:forwarded|proxied)-for|proxy-signature(?:-ts)?)|x-azure-ref|x-arr-log-id",
  "(?:fly|x-nf|x-ms-client)-request-id|fly-client-ip|x-nf-client-connection-ip|cloudfront-viewer-address",
);

/** Cookies of analytics and load balancers. */
const CHANGING_COOKIES = anyOf("_ga(?:_.*)?|_gat(?:_.*)?|_gid|_fbp|_dd_s|__cf_bm|AWSALB(?:CORS)?");

/** The names of claims whose lists are sets. They may have a namespace, as `cognito:groups` has. */
export const UNORDERED: RegExp = anyOf(
  "(?:.*[:/])?(?:groups|roles|permissions|entitlements)|scopes?|scp|aud|amr",
);

/** The times and ids of one token. `uti`, `aio` and `rh` are those of Microsoft Entra. */
export const TOKEN_CLAIMS: RegExp = anyOf("iat|nbf|exp|auth_time|jti|nonce|at_hash|c_hash|uti|aio|rh");

/** The ids of one login. */
export const SESSION_CLAIMS: RegExp = anyOf("sid|session_state|origin_jti|event_id");

/** The claims from which the scopes come by default. */
export const SCOPE_CLAIMS: RegExp = anyOf("scope|scp");

/**
 * Returns the metadata that is in neither {@link ATTEMPT_METADATA} nor {@link CLIENT_METADATA}. Nodes of earlier releases
 * compare a stored digest of the result, so these two lists must together stay as they are.
 */
export function unlistedMetadata(metadata: Metadata): Readonly<Record<string, string>> {
  return Object.fromEntries(
    [...metadata.bare].filter(([key]) => !ATTEMPT_METADATA.test(key) && !CLIENT_METADATA.test(key)),
  );
}

/** Returns a `baggage` without the members in which Sentry describes its trace. */
export function baggageWithoutTrace(baggage = ""): string {
  return baggage.split(",").map((member) => member.trim()).filter((member) => !member.startsWith("sentry-"))
    .join();
}

/** Returns a header `cookie` without the cookies that change by themselves. */
export function cookiesWithoutAnalytics(cookies: string): string {
  return cookies.split(";").map((cookie) => cookie.trim())
    .filter((cookie) => !CHANGING_COOKIES.test(cookie.split("=", 1)[0]!)).join(";");
}

function anyOf(...patterns: readonly string[]): RegExp {
  return new RegExp(`^(?:${patterns.join("|")})$`);
}
