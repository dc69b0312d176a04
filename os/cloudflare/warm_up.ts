/**
 * Adds buckets, tables and logins to the warm-up of a Worker: see `runtime/edge/warm_up.ts`. An empty stand-in takes the
 * place of the Durable Objects.
 *
 * @module
 */

import { type EdgeHost, HOST } from "../../runtime/edge/options.ts";
import type { HostWarmUp } from "../../runtime/edge/warm_up.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { checkGuards } from "../../runtime/server/guards.ts";
import { SILENT } from "../../runtime/system/log.ts";
import type { ChangeQuery } from "../store/change_reads.ts";
import { warmUpOf } from "../warm_ups.ts";
import { OBJECTS } from "./bindings.ts";
import { decode, encode } from "./link.ts";

const EMPTY_OBJECTS = {
  idFromName: (name: string): string => name,
  get: () => ({
    fetch(url: string, { body }: { readonly body: Uint8Array }): Pick<Response, "status" | "arrayBuffer"> {
      const output = url.endsWith("/report")
        ? { changes: decode<ChangeQuery[]>(body).map(() => [{ type: "sync", entries: [] }]), revision: 0 }
        // A store asks again until an index is complete.
        : url.endsWith("/index") || undefined;
      // workerd creates no `Response` with a body in global scope.
      return { status: 200, arrayBuffer: () => Promise.resolve(encode(output).buffer) };
    },
  }),
};

/** Returns the warm-up for those of muon's resources that some services use. */
export function warmUpFor(definitions: readonly ServiceDefinition[], host: EdgeHost): HostWarmUp {
  const all = definitions.flatMap((one) => [...one.uses ?? [], ...checkGuards(one, { log: SILENT })]);
  // Resources of one kind have the same code, so one of each kind is enough.
  const byKind = new Map(all.map((resource) => [warmUpOf(resource), resource]));
  byKind.delete(undefined);
  return {
    options: { uses: [...byKind.values()], [HOST]: host },
    environment: { [OBJECTS]: EMPTY_OBJECTS },
    handle: (ctx) => Promise.all(Array.from(byKind, ([warmUp, resource]) => warmUp!(ctx.use(resource)))),
  };
}
