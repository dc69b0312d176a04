/**
 * Routes for `muon call` and the sidecar, whose users may never have chosen a store. So these create no file, and no
 * call fails for a store that cannot keep routes.
 *
 * @module
 */

import { splitUrl } from "../../runtime/plugin/plugin.ts";
import type { Interceptor } from "../../runtime/model/interceptor.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { Weight } from "../../runtime/model/selection.ts";
import { deadlineIn, until } from "../../runtime/mesh/phases.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { fileIn } from "../../runtime/system/namespace.ts";
import { Documents } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { cannotKeepRoutes, routedBy, Routing, type Start } from "./routed.ts";
import { ROUTES, RouteTable } from "./table.ts";

/** How long a single call waits for its routes, in ms. It includes loading the store's client. */
const WAIT = 2_000;
/** How often a process looks whether the store's file exists by now, in ms. */
const LOOK = 1_000;

/** Whether the store of a bucket is a file that nobody has created. */
async function isMissing(
  { use, namespace, system: { platform } }: ResourceContext,
  bucket: string,
): Promise<boolean> {
  const { name, address = `${platform.stateDirectory}/muon/kv.db` } = splitUrl(use(stores).urlOf(bucket));
  return name === "sqlite" && await platform.files?.stat(fileIn(namespace, address)) === undefined;
}

/**
 * Reads the routes of a service, and returns the weights for one call.
 *
 * @throws {Error} If the store is wrong, or does not respond.
 */
export const routeOfCall: Resource<
  (service: string, metadata: Readonly<Record<string, string>>) => Promise<readonly Weight[]>
> = {
  name: "route of a call",
  open: (context) => async (service, metadata) => {
    if (await isMissing(context, ROUTES)) return [];
    const store = context.use(stores).of(ROUTES);
    store.leaveEvents();
    using deadline = deadlineIn(context.system.clock, WAIT);
    try {
      const found = await until(deadline.signal, new Documents(store, `${ROUTES}/`).get(service));
      if (found === undefined) return [];
      const pairs = new Map(Object.entries(metadata).map(([key, value]) => [key.toLowerCase(), value]));
      return new RouteTable(found.value).choose(pairs, context.system.random).weights;
    } catch (error) {
      if (cannotKeepRoutes(error)) return [];
      throw deadline.signal.aborted ? new Error(`${store.url} has not responded within ${WAIT} ms`) : error;
    }
  },
};

function startWhenStored(context: ResourceContext): Start {
  return async (mirror, { bucket, signal }) => {
    context.use(stores).of(bucket).leaveEvents();
    const load = () =>
      mirror.load().catch((error) => {
        if (!cannotKeepRoutes(error)) throw error;
        mirror[Symbol.dispose]();
      });
    if (!await isMissing(context, bucket)) return await load();
    const loadLater = async () => {
      while (await isMissing(context, bucket)) {
        await sleep(context.system.clock, LOOK, { signal, background: true });
      }
      if (!signal.aborted) await load();
    };
    loadLater().catch((error) => signal.aborted || context.log.warn("cannot read the routes", { error }));
  };
}

const routing: Resource<Pick<Routing, "loading" | "apply">> = {
  name: "routes",
  open(context) {
    try {
      return new Routing(context, startWhenStored(context));
    } catch (error) {
      context.log.warn("cannot read the routes; calls go to all versions", { error });
      return { loading: undefined, apply: (call) => call };
    }
  },
};

/** As `routed`, from when the store exists. */
export const routedIfStored: Interceptor = routedBy(routing);
