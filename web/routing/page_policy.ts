/**
 * The headers that keep a page to its own files, and other pages away from it.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/system/host.ts";
import { withDefaults } from "./default_headers.ts";

/**
 * Headers of every response that has none of its own by that name: a page runs only its own files, and no other page can
 * show it in a frame or read what it loads.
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

/** Headers of a response that browsers do not show as a page. */
const DATA_HEADERS: Readonly<Record<string, string>> = {
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
};

/** Returns the headers for a response. What is no page needs fewer headers. */
export function pagePolicyOf({ headers }: BareAnswer): BareAnswer["headers"] {
  // Scripts also run in XML, such as SVG.
  return /html|xml/i.test(headers["content-type"] ?? "") ? PAGE_HEADERS : DATA_HEADERS;
}

/** Adds these headers to a response that lacks them. */
export function withPagePolicy<T extends BareAnswer>(answer: T, changed?: BareAnswer["headers"]): T {
  return { ...answer, headers: { ...pagePolicyOf(answer), ...changed, ...answer.headers } };
}

/** Adds the default headers of a site's download, which may be HTML that a user has uploaded. */
export function withDownloadPolicy(file: BareAnswer): BareAnswer {
  // The site has refused the pages that may not embed the file. Without a referrer, a form would have no `Origin`.
  const changed = { "cross-origin-resource-policy": "cross-origin", "referrer-policy": "same-origin" };
  return withDefaults(file, { ...pagePolicyOf(file), ...changed });
}
