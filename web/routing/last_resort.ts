/**
 * Lets a handler offer a fallback response (a last resort), which is used only if nothing else serves the request. The
 * handler itself returns `undefined`, so that its wrapper and the later handlers still run.
 *
 * @module
 */

import type { BareAnswer, ProxyAnswer } from "../../runtime/system/host.ts";
import type { Unrouted } from "./handler.ts";

/** Responds to a request that nothing else serves. Returns `undefined` if it cannot serve the request either. */
export type LastResort = () => Promise<BareAnswer | undefined>;

/**
 * The key under which a request carries its list of last resorts. Unlike an entry in a `WeakMap`, a property survives
 * the copies that wrappers make of a request.
 */
const LAST_RESORTS = Symbol("muon.lastResorts");

type RequestWithLastResorts = Unrouted & { readonly [LAST_RESORTS]?: LastResort[] };

/** Attaches to a request the list to which its handlers add their last resorts. */
export function withLastResortList(request: Unrouted, lastResorts: LastResort[]): RequestWithLastResorts {
  return Object.assign(request, { [LAST_RESORTS]: lastResorts });
}

/** Registers a fallback response, which the entry point uses if nothing else serves the request. */
export function offerLastResort(request: RequestWithLastResorts, respond: LastResort): void {
  request[LAST_RESORTS]?.push(respond);
}

/** Returns the first last resort that replaces a 404 or a 405; `undefined` if the response stays. */
export async function lastResortFor(
  response: ProxyAnswer,
  lastResorts: readonly LastResort[],
): Promise<BareAnswer | undefined> {
  if (response.status !== 404 && response.status !== 405) return undefined;
  for (const respond of lastResorts) {
    const fallback = await respond();
    if (fallback === undefined) continue;
    if (response.body instanceof ReadableStream) response.body.cancel().catch(() => {});
    return fallback;
  }
  return undefined;
}
