/**
 * Adds buckets, tables and logins to the warm-up of a Worker: see `edge/core/warm_up.ts`. During the warm-up, a fake
 * with no entries replaces the Durable Objects.
 *
 * @module
 */

import type { EdgeHost, HostWarmUp } from "../../core/options.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { guardResourcesOf } from "../../../runtime/server/guard.ts";
import type { ChangeQuery } from "../../../os/store/driver.ts";
import { warmUpOf } from "../../../os/shared/warm_ups.ts";
import { OBJECTS_BINDING } from "./bindings.ts";
import { decodeCbor, encodeCbor } from "./object_client.ts";

const EMPTY_OBJECTS = {
  idFromName: (name: string): string => name,
  get: () => ({
    fetch(url: string, { body }: { readonly body: Uint8Array }): Pick<Response, "status" | "arrayBuffer"> {
      const output = url.endsWith("/report")
        ? { changes: decodeCbor<ChangeQuery[]>(body).map(() => [{ type: "sync", entries: [] }]), revision: 0 }
        // Report an index as complete, because the store would otherwise repeat the request forever.
        : url.endsWith("/index") || undefined;
      // Return a plain object, because workerd cannot create a `Response` with a body in global scope.
      return { status: 200, arrayBuffer: () => Promise.resolve(encodeCbor(output).buffer) };
    },
  }),
};

/** Returns the warm-up for the built-in resources that these services use. */
export function warmUpFor(definitions: readonly ServiceDefinition[], host: EdgeHost): HostWarmUp {
  const resources = definitions.flatMap((
    definition,
  ) => [...definition.uses ?? [], ...guardResourcesOf(definition, {})]);
  // Warm up only one resource of each kind, because resources of the same kind run the same code.
  const byKind = new Map(resources.map((resource) => [warmUpOf(resource), resource]));
  byKind.delete(undefined);
  return {
    options: { uses: [...byKind.values()], edgeHost: host },
    environment: { [OBJECTS_BINDING]: EMPTY_OBJECTS },
    handle: (ctx) => Promise.all(Array.from(byKind, ([warmUp, resource]) => warmUp!(ctx.use(resource)))),
  };
}
