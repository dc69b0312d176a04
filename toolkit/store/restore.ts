/**
 * The whole of a restore or a copy. If the services of the target cannot be stopped, the target refuses them from the first
 * write until the end, also after an interruption.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { type LiveStore, liveStoreOf } from "../../os/store/live_store.ts";
import { notUniqueField } from "../../os/store/unique.ts";
import { onInterruption } from "./interruption.ts";
import { checkEmpty, refusal, type Source, type TransferOptions, type Transferred } from "./transfer.ts";
import { addUniqueFields } from "./unique_fields.ts";
import { type TargetStore, transferWithWorkflows } from "./workflows.ts";

/** A Worker notes the times of its jobs from its first request on, so these entries do not make its store a used one. */
const JOBS = "muon.jobs/";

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
  const keys = await hashOfKeys(source, options);
  const id = `${existing} ${keys}`;
  const unfinished = await live.restoring(options);
  const mustBeEmpty = existing === "refuse" && unfinished !== id;
  const replacesAll = existing === "replace" && !source.isPartial?.();
  if (![undefined, id, `refuse ${keys}`].includes(unfinished) && !replacesAll) {
    throw refusal(
      `Another restore into ${url} has not ended. Repeat that command, or restore all buckets with --replace`,
    );
  }
  const check = async (): Promise<void> => {
    if (mustBeEmpty) {
      await checkEmpty(target, options, (key) => !key.startsWith(JOBS) && (source.covers?.(key) ?? true));
    }
  };
  await check();

  let isHeld = unfinished !== undefined;
  const warn = (): void => {
    if (isHeld) note(`The Worker cannot use ${url} until a restore has ended`);
  };
  const beforeWrites = async (): Promise<void> => {
    isHeld = true;
    await live.beginRestore(id, options);
    // A service may have written since the first check.
    await check().catch(async (error) => {
      await live.endRestore(id);
      isHeld = false;
      throw error;
    });
  };
  using _warning = onInterruption(signal, warn);
  try {
    const result = await writeAll(source, target, {
      ...options,
      existing: existing === "refuse" ? "overwrite" : existing,
      beforeWrites,
    });
    await live.endRestore(id, options);
    return result;
  } catch (error) {
    // The entries are complete, and the owner needs the store to remove the duplicates.
    if (notUniqueField(Object(error).cause) !== undefined) await live.endRestore(id, options);
    else if (!signal.aborted) warn();
    throw error;
  }
}

async function hashOfKeys(source: Source, { signal }: TransferOptions): Promise<string> {
  const hash = createHash("sha256");
  for await (const { key } of source.entries()) {
    signal.throwIfAborted();
    hash.update(JSON.stringify(key));
  }
  return hash.digest("hex");
}
