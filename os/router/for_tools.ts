/**
 * Routing for `muon call` and the sidecar, whose users may never have chosen a store. So this code creates no database
 * file, and a store that cannot hold routes makes no call fail.
 *
 * @module
 */

import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import type { Weight } from "../../runtime/base/model/selection.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { isMissingFile } from "../kv/urls.ts";
import { cannotKeepRoutes, type MirrorStarter, routedBy, Routing } from "./routed.ts";
import { ROUTES_BUCKET, RouteTable } from "./table.ts";

/** How long a single call waits for its routes, in ms. It includes loading the store's client. */
const ROUTE_READ_TIMEOUT = 2_000;
/** The interval at which a process checks whether the store's file has been created, in ms. */
const FILE_POLL_INTERVAL = 1_000;

/** Whether a bucket's store is an SQLite file that does not exist yet. */
function isStoreFileMissing(context: ResourceContext, bucket: string): Promise<boolean> {
  return isMissingFile(context.use(stores).urlOf(bucket), context);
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
    if (await isStoreFileMissing(context, ROUTES_BUCKET)) return [];
    const store = context.use(stores).of(ROUTES_BUCKET);
    store.leaveEvents();
    using deadline = deadlineIn(context.system.clock, ROUTE_READ_TIMEOUT);
    try {
      const entry = await until(deadline.signal, new JsonDocuments(store, `${ROUTES_BUCKET}/`).get(service));
      if (entry === undefined) return [];
      const metadataByLowerCaseKey = new Map(
        Object.entries(metadata).map(([key, value]) => [key.toLowerCase(), value]),
      );
      return new RouteTable(entry.value).choose(metadataByLowerCaseKey, context.system.random).weights;
    } catch (error) {
      if (cannotKeepRoutes(error)) return [];
      throw deadline.signal.aborted
        ? new Error(`${store.url} has not responded within ${ROUTE_READ_TIMEOUT} ms`)
        : error;
    }
  },
};

function startOnceStoreExists(context: ResourceContext): MirrorStarter {
  return async (mirror, { bucket, signal }) => {
    context.use(stores).of(bucket).leaveEvents();
    const loadMirror = () =>
      mirror.load().catch((error) => {
        if (!cannotKeepRoutes(error)) throw error;
        mirror[Symbol.dispose]();
      });
    if (!await isStoreFileMissing(context, bucket)) return await loadMirror();
    const loadLater = async () => {
      while (await isStoreFileMissing(context, bucket)) {
        await sleep(context.system.clock, FILE_POLL_INTERVAL, { signal, background: true });
      }
      if (!signal.aborted) await loadMirror();
    };
    loadLater().catch((error) => signal.aborted || context.log.warn("cannot read the routes", { error }));
  };
}

const routing: Resource<Pick<Routing, "loading" | "apply">> = {
  name: "routes",
  open(context) {
    try {
      return new Routing(context, startOnceStoreExists(context));
    } catch (error) {
      context.log.warn("cannot read the routes; calls go to all versions", { error });
      return { loading: undefined, apply: (call) => call };
    }
  },
};

/** Like `routed`, but applies routes only once the store exists. */
export const routedIfStored: Interceptor = routedBy(routing);
