/**
 * Lets a handler respond to a request only if it would otherwise be unserved. The handler returns `undefined`, so its wrapper
 * and the handlers after it still get their turn.
 *
 * @module
 */

import type { BareAnswer, ProxyAnswer } from "../../runtime/system/host.ts";
import type { Unrouted } from "./handler.ts";

/** Responds to a request that nothing else serves; `undefined`: it does not serve the request either. */
export type LastResort = () => Promise<BareAnswer | undefined>;

/** A key survives the copies that wrappers make of a request. */
const OFFERED = Symbol("muon.lastResorts");

type Collecting = Unrouted & { readonly [OFFERED]?: LastResort[] };

/** Returns a request whose handlers add their last resorts to a list. */
export function collectingLastResorts(asked: Unrouted, offered: LastResort[]): Collecting {
  return Object.assign(asked, { [OFFERED]: offered });
}

/** Offers the door a last resort for a request. */
export function offerLastResort(asked: Collecting, respond: LastResort): void {
  asked[OFFERED]?.push(respond);
}

/** Returns the response that replaces a 404 or a 405; `undefined` if the answer stays. */
export async function lastResortFor(
  answer: ProxyAnswer,
  offered: readonly LastResort[],
): Promise<BareAnswer | undefined> {
  if (answer.status !== 404 && answer.status !== 405) return undefined;
  for (const respond of offered) {
    const found = await respond();
    if (found === undefined) continue;
    if (answer.body instanceof ReadableStream) answer.body.cancel().catch(() => {});
    return found;
  }
  return undefined;
}
