/**
 * Warns of downloads that a browser displays as a page. The scripts of an uploaded page would run with the origin of
 * the site, and muon cannot tell an uploaded page from the program's own.
 *
 * @module
 */

import type { Logger } from "../system/logger.ts";

/** The name of the header that can forbid a page to run scripts. */
export const CSP_HEADER = "content-security-policy";

/**
 * Matches the content types in which scripts can run: HTML, and XML such as SVG. The match may be anywhere in the
 * header, because browsers use the last of several types.
 */
const PAGE_TYPE = /(?:\/html|[/+]xml|\/xsl)\s*(?:[;,]|$)/i;
const SANDBOX_DIRECTIVE = /(?:^|[;,])\s*sandbox\b/i;

/** The response of a download. */
export interface SentDownload {
  /** Returns a header as the client gets it. */
  header(name: string): string | null | undefined;
  /** The `Content-Security-Policy` that the method has set. A middleware may have replaced it in the response. */
  readonly ownPolicy: string | undefined;
}

/** Checks the response of a method's download. */
export type DownloadCheck = (
  method: { readonly service: string; readonly endpoint: string },
  sent: SentDownload,
) => void;

/**
 * Returns a check that warns, once for each method, if a browser would display a download as a page that can run
 * scripts.
 */
export function createDownloadCheck(log: Logger): DownloadCheck {
  const warned = new Set<string>();
  return ({ service, endpoint }, { header, ownPolicy }) => {
    const type = header("content-type") ?? "";
    if (!PAGE_TYPE.test(type) || /^\s*attachment/i.test(header("content-disposition") ?? "")) return;
    const policy = header(CSP_HEADER) ?? "";
    const key = `${service} ${endpoint}`;
    if (SANDBOX_DIRECTIVE.test(policy) || ownPolicy && policy.includes(ownPolicy.trim()) || warned.has(key)) {
      return;
    }
    warned.add(key);
    const hint = ownPolicy
      ? `a middleware replaces the method's ${CSP_HEADER}: keep that middleware from this route with Hono's except`
      : `give the file a name, or call ctx.setHeader({ "${CSP_HEADER}": "sandbox" }); give your own page its own policy`;
    log.warn("a download is shown as a page, so an uploaded file can run scripts as this site", {
      service,
      method: endpoint,
      type,
      hint,
    });
  };
}
