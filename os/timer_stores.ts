/**
 * Lets a process replace and cancel the timers in its stores, also if it uses no bucket or table itself.
 *
 * @module
 */

import type { BuiltInResource, Resource } from "../runtime/base/model/resource.ts";
import { outboxes } from "../runtime/events/outboxes.ts";
import { databases } from "./db/databases.ts";
import { stores } from "./kv/stores.ts";
import { isMissingFile } from "./kv/urls.ts";

/** A function that offers the timers of the stores that `--kv` and `--db` choose by default. It creates no file. */
export const timerStores: Resource<() => Promise<void>> & BuiltInResource = {
  name: "timers",
  isBuiltIn: true,
  open(context) {
    const [kvStores, dbStores] = [context.use(stores), context.use(databases)];
    const hasNoDefaultStore = kvStores.mustNameStoreFor("") || kvStores.lacksStoreFor("");
    const unopened = new Set(
      [kvStores, dbStores].filter((all) => !hasNoDefaultStore || all.urlOf("") !== kvStores.urlOf("")),
    );
    // A file that is missing counts as a store without timers.
    if (unopened.size > 0) context.use(outboxes).addTimers(() => Promise.resolve([]));
    return async () => {
      for (const all of unopened) {
        if (await isMissingFile(all.urlOf(""), context)) continue;
        all.of("").offerTimers();
        unopened.delete(all);
      }
    };
  },
};
