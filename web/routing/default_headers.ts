/**
 * Tells the headers that are only muon's defaults from those that a method, a handler or the body has decided. A site's
 * middleware may replace the defaults.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/system/host.ts";

/** A key survives the copies that handlers make of an answer. */
const DEFAULTS = Symbol("muon.defaultHeaders");

type Marked = BareAnswer & { readonly [DEFAULTS]?: BareAnswer["headers"] };

/** Adds the headers that an answer lacks, as defaults. */
export function withDefaults<T extends BareAnswer>(answer: T, headers: BareAnswer["headers"]): T {
  const added = Object.fromEntries(Object.entries(headers).filter(([name]) => !(name in answer.headers)));
  return { ...answer, headers: { ...added, ...answer.headers }, [DEFAULTS]: added };
}

/** Whether a header of an answer still has the value that {@link withDefaults} has given it. */
export function isDefault(answer: Marked, name: string): boolean {
  return answer[DEFAULTS]?.[name] === answer.headers[name];
}
