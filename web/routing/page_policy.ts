/**
 * The security headers that let a page load only its own files, and stop other pages from embedding it.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { isDefaultHeader, withDefaultHeaders } from "./default_headers.ts";

/** The name of the header that can forbid a page to run scripts. */
export const CSP_HEADER = "content-security-policy";
const SANDBOX = "sandbox";

/**
 * The default security headers of a page: it runs only its own files, and no other page can show it in a frame or read
 * what it loads. A response's own header of the same name takes precedence.
 */
export const PAGE_HEADERS: Readonly<Record<string, string>> = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
};

/** The default security headers of a response that browsers do not show as a page. */
const DATA_HEADERS: Readonly<Record<string, string>> = {
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
};

/** Returns the security headers for a response. A response that is not a page needs fewer headers. */
export function pagePolicyOf({ headers }: BareAnswer): BareAnswer["headers"] {
  // Treat XML as a page, because scripts also run in XML, such as SVG.
  return /html|xml/i.test(headers["content-type"] ?? "") ? PAGE_HEADERS : DATA_HEADERS;
}

/** Adds the security headers that a response lacks. */
export function withPagePolicy<T extends BareAnswer>(response: T, overrides?: BareAnswer["headers"]): T {
  return { ...response, headers: { ...pagePolicyOf(response), ...overrides, ...response.headers } };
}

/** Adds the default security headers to a site's download, which may be HTML that a user has uploaded. */
export function withDownloadPolicy(file: BareAnswer): BareAnswer {
  // Allow embedding, because the site has already refused the pages that may not embed the file. Allow a same-origin
  // referrer, because without it a form would send no `Origin`.
  const overrides = { "cross-origin-resource-policy": "cross-origin", "referrer-policy": "same-origin" };
  const defaults: Record<string, string> = { ...pagePolicyOf(file), ...overrides };
  // Sandbox each type, because browsers differ in which types they show as a page.
  if (file.error === undefined) {
    defaults[CSP_HEADER] = [defaults[CSP_HEADER] ?? [], SANDBOX].flat().join(", ");
  }
  return withDefaultHeaders(file, defaults);
}

/** Returns the policy of a download that no middleware may remove: the method's own, or else `sandbox`. */
export function requiredPolicyOf(file: BareAnswer): string {
  return isDefaultHeader(file, CSP_HEADER) ? SANDBOX : file.headers[CSP_HEADER]!;
}
