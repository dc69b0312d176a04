/**
 * Warns of downloads that a browser shows as a page. muon cannot tell the program's own page from an uploaded page, whose
 * scripts would run with the origin of the site.
 *
 * @module
 */

import type { Logger } from "../system/logger.ts";

/** The header that can forbid scripts. */
export const POLICY = "content-security-policy";

/** Scripts also run in XML, such as SVG. Of several types in one header, browsers take the last. */
const PAGE_TYPE = /(?:\/html|[/+]xml|\/xsl)\s*(?:[;,]|$)/i;
const SANDBOX = /(?:^|[;,])\s*sandbox\b/i;

/** The response of a download. */
export interface SentDownload {
  /** Returns a header as the client gets it. */
  header(name: string): string | null | undefined;
  /** The policy that the method has set. A middleware may have replaced that policy. */
  readonly ownPolicy: string | undefined;
}

/** Looks at the response of a method's download. */
export type DownloadCheck = (
  method: { readonly service: string; readonly endpoint: string },
  sent: SentDownload,
) => void;

/** Returns a check that warns once for each method. */
export function warningOfPages(log: Logger): DownloadCheck {
  const warned = new Set<string>();
  return ({ service, endpoint }, { header, ownPolicy }) => {
    const type = header("content-type") ?? "";
    if (!PAGE_TYPE.test(type) || /^\s*attachment/i.test(header("content-disposition") ?? "")) return;
    const policy = header(POLICY) ?? "";
    const key = `${service} ${endpoint}`;
    if (SANDBOX.test(policy) || ownPolicy && policy.includes(ownPolicy.trim()) || warned.has(key)) return;
    warned.add(key);
    const hint = ownPolicy
      ? `a middleware replaces the method's ${POLICY}: keep that middleware from this route with Hono's except`
      : `give the file a name, or call ctx.setHeader({ "${POLICY}": "sandbox" }); give your own page its own policy`;
    log.warn("a download is shown as a page, so an uploaded file can run scripts as this site", {
      service,
      method: endpoint,
      type,
      hint,
    });
  };
}
