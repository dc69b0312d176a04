/**
 * What the gateway of a site tells `muon dev`. Under the `muon dev` of an earlier release, it also takes the port from its
 * predecessor.
 *
 * @module
 */

import { errorReason } from "../../../runtime/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/model/span.ts";

export { HANDOVER } from "../../../runtime/system/under_dev.ts";

/** The value of `HANDOVER` that also asks for requests. The `muon dev` of an earlier release could not read them. */
export const WITH_REQUESTS = "requests";

/** Begins the line of each {@link GatewayNews}. The site may print lines of its own. */
export const NEWS_MARK = "muon-gateway ";

/** The site has loaded and needs the port, the gateway listens, or it has responded to a request. */
export type GatewayNews = { readonly state: "loaded" } | {
  readonly state: "ready";
  readonly paths: readonly string[];
} | { readonly state: "request"; readonly request: RecordedRequest };

/** How long the predecessor may keep the port, and the pause between two tries, in ms. */
const PATIENCE = 5_000;
const PAUSE = 10;

/** Returns the line for news. */
export function newsLine(news: GatewayNews): string {
  return `${NEWS_MARK}${JSON.stringify(news)}\n`;
}

/** Listens as soon as the port is free. */
export async function whenPortIsFree<T>(listen: () => Promise<T>): Promise<T> {
  for (let waited = 0;; waited += PAUSE) {
    try {
      return await listen();
    } catch (error) {
      if (waited >= PATIENCE || errorReason(error) !== "address_in_use") throw error;
      await new Promise((resolve) => setTimeout(resolve, PAUSE));
    }
  }
}
