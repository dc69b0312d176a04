/**
 * Finds the nodes of earlier releases, whose default directory is below `$XDG_RUNTIME_DIR`.
 *
 * @module
 */

import type { ServiceRecord } from "../../../model/record/record.ts";
import type { Logger } from "../../../system/log.ts";
import type { Files } from "../../../system/platform.ts";
import type { PolledBackend } from "../../polled.ts";
import type { StoredRecords } from "../../stored/stored.ts";
import { keyOf } from "../../registration.ts";

/** Adds the nodes in the `former` directory, while that exists. It is polled, and nothing is registered there. */
export function withFormerDirectory(
  records: StoredRecords,
  { former, files, log }: { readonly former: StoredRecords; readonly files: Files; readonly log: Logger },
): PolledBackend {
  let warned = false;
  // The variable may be left from another user's session, or Deno may lack the permission.
  const exists = (): Promise<boolean> =>
    files.stat(former.address).then((info) => info !== undefined, () => false);
  const skip = (error: unknown): readonly ServiceRecord[] => {
    if (!warned) {
      log.warn("the registry directory of earlier releases is skipped", { directory: former.address, error });
    }
    warned = true;
    return [];
  };
  return {
    name: records.name,
    address: records.address,
    get anew() {
      return records.anew;
    },
    async look(services) {
      const found = await records.look(services);
      if (!await exists()) return found;
      // An upgraded node may have kept its id.
      const keys = new Set(found.map(keyOf));
      const others = await former.look(services).catch(skip);
      return [...found, ...others.filter((record) => !keys.has(keyOf(record)))];
    },
    async remove(record) {
      await records.remove(record);
      if (await exists()) await former.remove(record).catch(skip);
    },
    expired: (service) => records.expired(service),
    unreadable: (service) => records.unreadable(service),
    put: (record, ttl, options) => records.put(record, ttl, options),
    renew: (record, ttl) => records.renew(record, ttl),
    watched: (changed) => records.watched(changed),
    unwatched: () => records.unwatched(),
    close: () => records.close(),
  };
}
