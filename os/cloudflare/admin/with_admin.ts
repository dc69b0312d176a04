/**
 * Opens a Worker to those who know its `MUON_ADMIN_SECRET`.
 *
 * @module
 */

import { type Edge, system } from "../../../edge.ts";
import { WatchedEnvironment } from "../../../runtime/edge/environment.ts";
import type { EdgeEnvironment } from "../../../runtime/edge/options.ts";
import { EdgeSettings } from "../../../runtime/edge/settings.ts";
import { SecretReader } from "../../../runtime/edge/stored_secrets.ts";
import {
  ADMIN_PATH,
  ADMIN_PROOF,
  ADMIN_RESPONSE,
  ADMIN_SECRET,
  ADMIN_SUBJECT,
  adminKey,
} from "../../../runtime/system/worker_admin.ts";
import { encode, failureOf } from "../link.ts";
import { objectClass } from "../object.ts";
import { type CloudflareWorker, WORKER_PARTS, type WorkerParts } from "../worker_parts.ts";
import { respondToAdmin } from "./endpoints.ts";
import { adminOperations } from "./operations.ts";

/**
 * Lets the `muon` command and scripts reach a Worker by its URL, with `--worker` or the option `worker` of `connect`.
 * Each such request must prove the secret `MUON_ADMIN_SECRET`, and may then call all methods, publish events, and read
 * and write the whole store.
 *
 * @throws {TypeError} If `app` is not the result of `cloudflare`.
 *
 * @example
 * ```ts
 * const app = withAdmin(cloudflare([Catalog, Orders]));
 * export default app;
 * export const { internal, MuonObject } = app;
 * ```
 */
export function withAdmin(app: CloudflareWorker): CloudflareWorker {
  const parts: WorkerParts | undefined = Object(app)[WORKER_PARTS];
  if (parts === undefined) throw new TypeError("withAdmin takes the result of cloudflare()");
  let secrets: SecretReader | undefined;
  const guarded = (entry: Pick<Edge, "fetch">): Edge["fetch"] => async (request, beside, context) => {
    const proof = request.headers.get(ADMIN_PROOF);
    const isEndpoint = new URL(request.url).pathname.startsWith(ADMIN_PATH);
    if (proof === null) return isEndpoint ? refusal() : await entry.fetch(request, beside, context);

    const environment = (beside ?? {}) as EdgeEnvironment;
    secrets ??= new SecretReader(system().clock);
    const { view } = new WatchedEnvironment(environment, await secrets.read(environment));
    const settings = new EdgeSettings(parts.options(view), view);
    const key = adminKey(settings.setting(ADMIN_SECRET)?.value, (settings.options.system ?? system()).clock);
    if (key === undefined || await key.problemOf(proof, ADMIN_SUBJECT) !== undefined) return refusal();

    if (!isEndpoint) return await app.internal.fetch(withoutProof(request), beside, context);
    const { body, status } = await respondToAdmin(request, {
      settings,
      environment,
      start: () => parts.enter(beside, context),
    }).catch((error) => new Response(encode(failureOf(error)), { status: 500 }));
    return new Response(body, { status, headers: { [ADMIN_RESPONSE]: "1", "cache-control": "no-store" } });
  };
  return {
    ...app,
    fetch: guarded(app),
    internal: { fetch: guarded(app.internal) },
    MuonObject: objectClass({ ...parts.objectHost, adminOperations }),
  };
}

/** In the form of Connect's errors. It does not tell a stranger whether the Worker has a secret. */
function refusal(): Response {
  const message = "The Worker and its caller need the same MUON_ADMIN_SECRET, of at least 16 characters, " +
    "and clocks that differ by less than 5 minutes";
  return Response.json({ code: "permission_denied", message }, {
    status: 403,
    headers: { [ADMIN_RESPONSE]: "1" },
  });
}

/** Handlers and middleware may log their headers, or pass them on. */
function withoutProof(request: Request): Request {
  const copy = new Request(request);
  copy.headers.delete(ADMIN_PROOF);
  return copy;
}
