/**
 * The whole of a restore or a copy. If the services of the target cannot be stopped, the target refuses them from the first
 * write until the end, also after an interruption.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { type LiveStore, liveStoreOf } from "../../os/store/live_store.ts";
import { notUniqueField } from "../../os/store/unique.ts";
import { utf8Length } from "../../runtime/util/bytes.ts";
import { onInterruption } from "./interruption.ts";
import { readRecord, type RestoreRecord } from "./restore_record.ts";
import {
  checkEmpty,
  deleteWhere,
  refusal,
  type Source,
  type TransferOptions,
  type Transferred,
} from "./transfer.ts";
import { addUniqueFields } from "./unique_fields.ts";
import { type TargetStore, transferWithWorkflows } from "./workflows.ts";

/** A Worker notes the times of its jobs from its first request on, so these entries do not make its store a used one. */
const JOBS = "muon.jobs/";
const RUNS = "muon.flow/";

/** Writes the entries, the runs and the unique fields of a source to any store. */
export function restore(source: Source, target: TargetStore, options: TransferOptions): Promise<Transferred> {
  const live = liveStoreOf(target.kv);
  return live === undefined
    ? writeAll(source, target, options)
    : restoreLive(source, { ...target, live }, options);
}

async function writeAll(source: Source, target: TargetStore, options: TransferOptions): Promise<Transferred> {
  const result = await transferWithWorkflows(source, target, options);
  await addUniqueFields(source, target, options);
  return result;
}

async function restoreLive(
  source: Source,
  target: TargetStore & { readonly live: LiveStore },
  options: TransferOptions,
): Promise<Transferred> {
  const { live, url } = target;
  const { existing, signal, note } = options;
  // A restore with the same id writes over all that the interrupted restore has left, and over nothing else.
  const keys = await hashOfKeys(source, target, options);
  const id = `${existing} ${keys}`;
  const origin = createHash("sha256").update(source.origin?.().name ?? id).digest("hex");
  const covers = (key: string): boolean => source.covers?.(key) ?? true;
  const unfinished = await live.restoring(options);
  const record = await readRecord(target, options);
  const { found } = record;
  const earlier = unfinished !== undefined && found?.ids.includes(unfinished) ? found : undefined;
  const mayGoOn = [undefined, id, `refuse ${keys}`].includes(unfinished) ||
    (existing === "replace" && !source.isPartial?.()) ||
    (earlier?.origin === origin && mayHaveOtherKeys(earlier, source, options));
  if (!mayGoOn) {
    throw refusal(
      `Another restore into ${url} has not ended. Repeat that command, or restore all buckets with --replace`,
    );
  }
  const check = async (): Promise<void> => {
    if (existing === "refuse" && unfinished === undefined) {
      await checkEmpty(target, options, (key) => !key.startsWith(JOBS) && covers(key));
    }
  };
  try {
    await check();
  } catch (error) {
    // The record stays if the command has not learned that the store is open again.
    const hasEnded = found?.since !== undefined && found.origin === origin && found.ids.includes(id);
    if (!hasEnded || Object(error).status !== "failed_precondition") throw error;
    await record.remove();
    note("The interrupted command had written all entries, and had opened the store");
    return { entries: 0, expired: 0, deleted: 0 };
  }

  let isHeld = unfinished !== undefined;
  const warn = (): void => {
    if (isHeld) note(`The Worker cannot use ${url} until a restore has ended`);
  };
  const end = async (): Promise<void> => {
    await live.endRestore(id, options);
    isHeld = false;
    await record.remove();
  };
  const hasLeftovers = existing !== "replace" && earlier?.ids.some((other) => !other.endsWith(keys));
  const hold = async (): Promise<void> => {
    // The record comes first and has both ids, so that it fits the mark wherever the command is interrupted.
    const ids = [...new Set([...earlier?.ids ?? [], id])];
    const next = { ids, origin, existing, since: earlier?.since };
    await record.save(next);
    isHeld = true;
    await live.beginRestore(id, options);
    // A service may have written since the first check.
    await check().catch(async (error) => {
      await live.endRestore(id);
      isHeld = false;
      throw error;
    });
    const since = next.since ?? await record.save(next);
    if (hasLeftovers) {
      // The check of runs also rewrites those that the target had before, and it mends those that are left over.
      const isKept = (key: string): boolean => earlier?.existing !== "refuse" && key.startsWith(RUNS);
      await deleteWhere(
        target,
        options,
        ({ key, revision }) => revision > since && covers(key) && !isKept(key),
      );
    }
    await record.save({ ...next, ids: [id], since });
  };
  using _warning = onInterruption(signal, warn);
  try {
    // Rows that the source no longer has could fail the check of unique fields.
    if (hasLeftovers) await hold();
    const result = await writeAll(source, target, {
      ...options,
      existing: existing === "refuse" ? "overwrite" : existing,
      async beforeWrites() {
        if (!hasLeftovers) await hold();
        await options.beforeWrites?.();
      },
    });
    await end();
    return result;
  } catch (error) {
    // The entries are complete, and the owner needs the store to remove the duplicates.
    if (notUniqueField(Object(error).cause) !== undefined) await end();
    else if (!signal.aborted) warn();
    throw error;
  }
}

/** Whether a command with the origin of an interrupted restore leaves no bucket half written, whatever keys it has now. */
function mayHaveOtherKeys(earlier: RestoreRecord, source: Source, { existing }: TransferOptions): boolean {
  if (existing === "replace" || earlier.existing === "refuse") return true;
  // What --force has overwritten cannot come back, so it may be deleted only if the same store has deleted it.
  return existing === earlier.existing && source.origin?.().isStore === true;
}

/** Also refuses a key at which each attempt would fail, after the store was closed. */
async function hashOfKeys(
  source: Source,
  { live, url }: { readonly live: LiveStore; readonly url: string },
  { signal }: TransferOptions,
): Promise<string> {
  const hash = createHash("sha256");
  for await (const { key } of source.entries()) {
    signal.throwIfAborted();
    if (utf8Length(key) > live.maxKey) {
      throw refusal(
        `A key that begins with ${key.slice(0, 64)} is too long: ${url} takes at most ${live.maxKey} bytes`,
      );
    }
    hash.update(JSON.stringify(key));
  }
  return hash.digest("hex");
}
