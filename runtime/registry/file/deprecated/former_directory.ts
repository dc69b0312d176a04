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

/**
 * Returns a backend that also lists the nodes in the `former` directory, as long as that directory exists. The former
 * directory is only polled: nothing is registered there.
 */
export function withFormerDirectory(
  records: StoredRecords,
  { former, files, log }: { readonly former: StoredRecords; readonly files: Files; readonly log: Logger },
): PolledBackend {
  let hasWarned = false;
  // Treat an error as a missing directory: the variable may be left over from another user's session, or Deno may lack
  // the permission.
  const exists = (): Promise<boolean> =>
    files.stat(former.address).then((info) => info !== undefined, () => false);
  const warnAndSkip = (error: unknown): readonly ServiceRecord[] => {
    if (!hasWarned) {
      log.warn("the registry directory of earlier releases is skipped", { directory: former.address, error });
    }
    hasWarned = true;
    return [];
  };
  return {
    name: records.name,
    address: records.address,
    get anew() {
      return records.anew;
    },
    async look(services) {
      const currentRecords = await records.look(services);
      if (!await exists()) return currentRecords;
      // Skip records that are also in the current directory, because an upgraded node may have kept its id.
      const keys = new Set(currentRecords.map(keyOf));
      const formerRecords = await former.look(services).catch(warnAndSkip);
      return [...currentRecords, ...formerRecords.filter((record) => !keys.has(keyOf(record)))];
    },
    async remove(record) {
      await records.remove(record);
      if (await exists()) await former.remove(record).catch(warnAndSkip);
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
