/**
 * Runs a complete restore or copy. If the target's services cannot be stopped, the target locks them out from the first
 * write until the restore ends, even across an interruption.
 *
 * @module
 */

import { createHash } from "node:crypto";
import type { LiveStore } from "../../os/store/driver.ts";
import { notUniqueField } from "../../os/store/search.ts";
import { utf8Length } from "../../runtime/base/util/bytes.ts";
import { onInterruption } from "./internal/interruption.ts";
import { readRestoreRecord, type RestoreRecord } from "./internal/restore_record.ts";
import {
  checkEmpty,
  deleteWhere,
  preconditionError,
  type TransferOptions,
  type TransferResult,
  type TransferSource,
} from "./transfer.ts";
import { addUniqueFields } from "./unique_fields.ts";
import { type TargetStore, transferWithWorkflows } from "./internal/workflows.ts";

/**
 * The key prefix of job times, which are ignored when checking that the target is empty. A Worker records them from its
 * first request on, so they do not mean that its store is in use.
 */
const JOBS_KEY_PREFIX = "muon.jobs/";
const RUNS_KEY_PREFIX = "muon.flow/";

/** Writes the entries, the runs and the unique fields of a source to any store. */
export function restore(
  source: TransferSource,
  target: TargetStore,
  options: TransferOptions,
): Promise<TransferResult> {
  const liveStore = target.kv.live;
  return liveStore === undefined
    ? writeAllEntries(source, target, options)
    : restoreLive(source, { ...target, live: liveStore }, options);
}

async function writeAllEntries(
  source: TransferSource,
  target: TargetStore,
  options: TransferOptions,
): Promise<TransferResult> {
  const result = await transferWithWorkflows(source, target, options);
  await addUniqueFields(source, target, options);
  return result;
}

async function restoreLive(
  source: TransferSource,
  target: TargetStore & { readonly live: LiveStore },
  options: TransferOptions,
): Promise<TransferResult> {
  const { live, url } = target;
  const { existing, signal, note } = options;
  // The restore's id depends on the source's keys. So a restore with the same id overwrites everything that the
  // interrupted restore wrote, and nothing else.
  const keysHash = await hashOfKeys(source, target, options);
  const id = `${existing} ${keysHash}`;
  const originHash = createHash("sha256").update(source.origin?.().name ?? id).digest("hex");
  const coversKey = (key: string): boolean => source.covers?.(key) ?? true;
  const unfinishedId = await live.restoring(options);
  const record = await readRestoreRecord(target, options);
  const { initialRecord } = record;
  const earlierRecord = unfinishedId !== undefined && initialRecord?.ids.includes(unfinishedId)
    ? initialRecord
    : undefined;
  const mayContinue = [undefined, id, `refuse ${keysHash}`].includes(unfinishedId) ||
    (existing === "replace" && !source.isPartial?.()) ||
    (earlierRecord?.origin === originHash && mayContinueWithOtherKeys(earlierRecord, source, options));
  if (!mayContinue) {
    throw preconditionError(
      `Another restore into ${url} has not ended. Repeat that command, or restore all buckets with --replace`,
    );
  }
  const checkTargetIsEmpty = async (): Promise<void> => {
    if (existing === "refuse" && unfinishedId === undefined) {
      await checkEmpty(target, options, (key) => !key.startsWith(JOBS_KEY_PREFIX) && coversKey(key));
    }
  };
  try {
    await checkTargetIsEmpty();
  } catch (error) {
    // Perhaps the target has entries because this restore has already finished. If the command was interrupted just after
    // it had reopened the store to the services, the restore's record is still there.
    const hasEnded = initialRecord?.since !== undefined && initialRecord.origin === originHash &&
      initialRecord.ids.includes(id);
    if (!hasEnded || Object(error).status !== "failed_precondition") throw error;
    await record.remove();
    note("The interrupted command had written all entries, and had opened the store");
    return { entries: 0, expired: 0, deleted: 0 };
  }

  let areServicesLockedOut = unfinishedId !== undefined;
  const warnIfLockedOut = (): void => {
    if (areServicesLockedOut) note(`The Worker cannot use ${url} until a restore has ended`);
  };
  const endRestore = async (): Promise<void> => {
    await live.endRestore(id, options);
    areServicesLockedOut = false;
    await record.remove();
  };
  const hasLeftovers = existing !== "replace" &&
    earlierRecord?.ids.some((other) => !other.endsWith(keysHash));
  const lockOutServices = async (): Promise<void> => {
    // Save the record first, with both the old and the new id. It then matches the id that the store holds for the
    // unfinished restore, wherever the command is interrupted.
    const ids = [...new Set([...earlierRecord?.ids ?? [], id])];
    const nextRecord = { ids, origin: originHash, existing, since: earlierRecord?.since };
    await record.save(nextRecord);
    areServicesLockedOut = true;
    await live.beginRestore(id, options);
    // Check again, because a service may have written since the first check.
    await checkTargetIsEmpty().catch(async (error) => {
      await live.endRestore(id);
      areServicesLockedOut = false;
      throw error;
    });
    const startRevision = nextRecord.since ?? await record.save(nextRecord);
    if (hasLeftovers) {
      // Do not delete workflow runs, unless the target began empty. The repair of runs also rewrites those that the
      // target had before, so their revisions prove nothing, and it repairs any run that is left over.
      const isPreserved = (key: string): boolean =>
        earlierRecord?.existing !== "refuse" && key.startsWith(RUNS_KEY_PREFIX);
      await deleteWhere(
        target,
        options,
        ({ key, revision }) => revision > startRevision && coversKey(key) && !isPreserved(key),
      );
    }
    await record.save({ ...nextRecord, ids: [id], since: startRevision });
  };
  using _warning = onInterruption(signal, warnIfLockedOut);
  try {
    // Delete the leftovers of earlier attempts first, because rows that the source no longer has could fail the check
    // of unique fields.
    if (hasLeftovers) await lockOutServices();
    const result = await writeAllEntries(source, target, {
      ...options,
      existing: existing === "refuse" ? "overwrite" : existing,
      async beforeWrites() {
        if (!hasLeftovers) await lockOutServices();
        await options.beforeWrites?.();
      },
    });
    await endRestore();
    return result;
  } catch (error) {
    // If only a unique field has duplicates, end the restore anyway. All entries are written, and the owner needs
    // access to the store to remove the duplicates.
    if (notUniqueField(Object(error).cause) !== undefined) await endRestore();
    else if (!signal.aborted) warnIfLockedOut();
    throw error;
  }
}

/**
 * Whether an interrupted restore may be continued from the same origin although the source's keys have changed. That is
 * allowed only if no bucket can be left half written.
 */
function mayContinueWithOtherKeys(
  earlierRecord: RestoreRecord,
  source: TransferSource,
  { existing }: TransferOptions,
): boolean {
  if (existing === "replace" || earlierRecord.existing === "refuse") return true;
  // Entries that `--force` has overwritten cannot be recovered. So they may be deleted as leftovers only if the source
  // is the same store, which has then deleted them too.
  return existing === earlierRecord.existing && source.origin?.().isStore === true;
}

/**
 * Returns a hash of all the source's keys. Also refuses a key that is too long for the target, because every attempt
 * would fail at that key after the services had been locked out.
 */
async function hashOfKeys(
  source: TransferSource,
  { live, url }: { readonly live: LiveStore; readonly url: string },
  { signal }: TransferOptions,
): Promise<string> {
  const hash = createHash("sha256");
  for await (const { key } of source.entries()) {
    signal.throwIfAborted();
    if (utf8Length(key) > live.maxKey) {
      throw preconditionError(
        `A key that begins with ${key.slice(0, 64)} is too long: ${url} takes at most ${live.maxKey} bytes`,
      );
    }
    hash.update(JSON.stringify(key));
  }
  return hash.digest("hex");
}
