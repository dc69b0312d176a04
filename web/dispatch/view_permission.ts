/**
 * Decides whether the response to a workflow's `ask` may have the run's view. The service checks its own guards, but
 * only the site knows whether it would let the same caller reach `status`.
 *
 * @module
 */

import { MAY_READ_VIEW, WORKFLOW_OPERATION } from "../../os/workflow/names.ts";
import type { Passed } from "../routing/handler.ts";
import type { ExposedMethod, Routes } from "../routing/routes.ts";

/** Whether a method is the operation `ask` of a workflow. */
export function isAsk({ method }: ExposedMethod): boolean {
  return method.metadata[WORKFLOW_OPERATION] === "ask";
}

/**
 * Adds the permission to read the view to an admitted ask, if `status` is exposed and admits the caller.
 *
 * @param site `admit` throws or returns `false` if the caller may not call a method.
 */
export async function withViewPermission(
  caller: Passed,
  ask: ExposedMethod,
  { routes, admit }: { readonly routes: Routes; readonly admit: (method: ExposedMethod) => unknown },
): Promise<Passed> {
  const status = routes.find(ask.service, ask.member.replace(/Ask$/, "Status"));
  if (status === undefined) return caller;
  try {
    if (await admit(status) === false) return caller;
  } catch {
    return caller;
  }
  return { ...caller, added: { ...caller.added, [MAY_READ_VIEW]: "true" } };
}
