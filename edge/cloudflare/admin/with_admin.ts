/**
 * Gives admin access to a Worker to callers that know its `MUON_ADMIN_SECRET`.
 *
 * @module
 */

import { type Edge, system } from "../../mod.ts";
import { WatchedEnvironment } from "../../core/environment.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import { EdgeSettings } from "../../core/settings.ts";
import { SecretReader } from "../../core/stored_secrets.ts";
import {
  ADMIN_PATH,
  ADMIN_PROOF,
  ADMIN_RESPONSE,
  ADMIN_SECRET,
  adminKey,
  MAX_ADMIN_REQUEST,
} from "./protocol.ts";
import { provenBody } from "./proof.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { encodeCbor, failureFieldsOf } from "../internal/object_client.ts";
import { createDurableObjectClass } from "../internal/durable_object.ts";
import { type CloudflareWorker, WORKER_INTERNALS, type WorkerInternals } from "../internal/worker_types.ts";
import { respondToAdmin } from "./endpoints.ts";
import { createAdminOperations } from "./operations.ts";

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
  const internals: WorkerInternals | undefined = Object(app)[WORKER_INTERNALS];
  if (internals === undefined) throw new TypeError("withAdmin takes the result of cloudflare()");
  let secretReader: SecretReader | undefined;
  const withAdminCheck =
    (entryPoint: Pick<Edge, "fetch">): Edge["fetch"] => async (request, rawEnvironment, context) => {
      const proof = request.headers.get(ADMIN_PROOF);
      const isAdminEndpoint = new URL(request.url).pathname.startsWith(ADMIN_PATH);
      if (proof === null) {
        return isAdminEndpoint
          ? permissionDeniedResponse()
          : await entryPoint.fetch(request, rawEnvironment, context);
      }

      const environment = (rawEnvironment ?? {}) as EdgeEnvironment;
      secretReader ??= new SecretReader(system().clock);
      const { view } = new WatchedEnvironment(environment, await secretReader.read(environment));
      const settings = new EdgeSettings(internals.options(view), view);
      const key = adminKey(
        settings.setting(ADMIN_SECRET)?.value,
        (settings.options.system ?? system()).clock,
      );
      const headers = { [ADMIN_RESPONSE]: "1", "cache-control": "no-store" };
      const reading = { limit: MAX_ADMIN_REQUEST, what: "input", id: "muon.cloudflare" } as const;
      const proven = key && await provenBody(key, { request, proof }, () => readBody(request, reading))
        .catch((error) => new Response(encodeCbor(failureFieldsOf(error)), { status: 500, headers }));
      if (proven === undefined) return permissionDeniedResponse();
      if (proven instanceof Response) return proven;

      const provenRequest = withoutProof(request, proven.body);
      if (!isAdminEndpoint) return await app.internal.fetch(provenRequest, rawEnvironment, context);
      const { body, status } = await respondToAdmin(provenRequest, {
        settings,
        environment,
        start: () => internals.startInvocation(rawEnvironment, context),
      }).catch((error) => new Response(encodeCbor(failureFieldsOf(error)), { status: 500 }));
      return new Response(body, { status, headers });
    };
  return {
    ...app,
    fetch: withAdminCheck(app),
    internal: { fetch: withAdminCheck(app.internal) },
    MuonObject: createDurableObjectClass({ ...internals.objectHost, adminOperations: createAdminOperations }),
  };
}

/**
 * Returns the 403 response, in the error format of the Connect protocol. The message does not reveal whether the Worker
 * has a secret.
 */
function permissionDeniedResponse(): Response {
  const message = "The Worker and its caller need the same MUON_ADMIN_SECRET, of at least 16 characters, " +
    "and clocks that differ by less than 5 minutes";
  return Response.json({ code: "permission_denied", message }, {
    status: 403,
    headers: { [ADMIN_RESPONSE]: "1" },
  });
}

/**
 * Copies a request without the header that proves the admin secret, because handlers and middleware may log or forward
 * their headers.
 */
function withoutProof(request: Request, body: BodyInit | null): Request {
  const copy = new Request(request, { body, duplex: "half" } as RequestInit);
  copy.headers.delete(ADMIN_PROOF);
  return copy;
}
