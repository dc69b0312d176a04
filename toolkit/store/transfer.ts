/**
 * Reads all entries of a store, and writes them to another.
 *
 * @module
 */

import { canStoreHold, storeWeaknessOf } from "../../os/store/abilities.ts";
import { LOCKS_BUCKET } from "../../os/store/fence.ts";
import type { Kv, KvDumped, KvEntry, KvStep } from "../../os/store/kv.ts";
import { LOCK_QUEUE_SUFFIX } from "../../os/sync/lock_queue.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { onInterruption } from "./internal/interruption.ts";
import { bucketGroupOf } from "./selection.ts";
import type {
  OpenStore,
  TransferContext,
  TransferEntry,
  TransferOptions,
  TransferSource,
} from "./internal/transfer_types.ts";
import { checkUniqueFields, uniqueFieldsOf } from "./unique_fields.ts";
import { quoteForShell } from "../shell.ts";

export type { OpenStore, TransferContext, TransferEntry, TransferOptions, TransferSource };

/** The key prefix of the command's temporary entries, such as those that it writes to learn a store's revision. */
export const PROBE_KEY_PREFIX = "muon.probe/";
/**
 * The key prefix of outbox events. Their order must be preserved, because events are published in the order of their
 * revisions.
 */
const OUTBOX_KEY_PREFIX = "muon.outbox";
/** Limits on the writes that are in flight at the same time: their number, and their total bytes. */
const WRITE_BATCH_LIMITS = { writes: 128, bytes: 8 * 2 ** 20 } as const;
/** How long a store may make no progress before an operation fails, in ms. */
const STORE_IDLE_TIMEOUT = 60_000;
/**
 * Most stores use the time in µs since 1970 as their revision; a revision above `since` is taken for such a time. If
 * the target is behind by less than `skew` µs, the transfer waits for it to catch up, plus `pause` ms.
 */
const CLOCK_REVISIONS = { since: 1e15, skew: 5_000_000, pause: 150 } as const;

/**
 * Returns a store's entries as a source. Locks are omitted, because their holders' tokens would not be valid in another
 * store.
 *
 * @param snapshot If given, the entries are read from this snapshot instead of from the store.
 * @throws {MuonError} `failed_precondition`, if the store cannot tell when entries expire, unless `withoutExpiries` is set.
 */
export function storeSource(
  store: OpenStore,
  context: TransferContext & { readonly withoutExpiries: boolean },
  snapshot?: Pick<TransferSource, "entries">,
): TransferSource {
  const { kv, url } = store;
  const { system: { clock }, signal, note } = context;
  if (kv.dump === undefined && !context.withoutExpiries) {
    throw preconditionError(
      `The store ${url} cannot tell when its entries expire. Name the store behind it, or add --without_expiries to keep them for ever`,
    );
  }
  const dumpEntries = async function* (): AsyncIterable<TransferEntry> {
    const entries: AsyncIterable<KvDumped> = kv.dump?.({ signal }) ?? kv.list("", { signal });
    for await (const { key, value, revision, ttl } of entries) {
      yield { key, value, revision, expires: ttl && Math.ceil(clock.wall() + ttl) };
    }
  };
  let highestRevision = 0;
  return {
    async *entries() {
      for await (const entry of snapshot?.entries() ?? dumpEntries()) {
        signal.throwIfAborted();
        highestRevision = Math.max(highestRevision, entry.revision);
        if (isData(entry.key)) yield entry;
      }
    },
    origin: () => ({ name: url, isStore: true }),
    unique: () => uniqueFieldsOf(kv),
    revision: () =>
      probeRevision(store, context).catch((error) => {
        signal.throwIfAborted();
        note(
          `${url} takes no write, so tokens of locks that are released may be higher than is known: ${
            MuonError.from(error).detail
          }`,
        );
        return highestRevision;
      }),
  };
}

/** The numbers of entries that {@link transfer} has written, skipped and deleted. */
export interface TransferResult {
  /** The number of entries written to the target. */
  readonly entries: number;
  /** The number of entries skipped because they had expired. */
  readonly expired: number;
  /** The number of entries deleted from the target. */
  readonly deleted: number;
}

/**
 * Writes all entries of a source to a store. It reads the source twice, and once more for each unique field, and makes
 * all checks before the first write.
 *
 * @throws {MuonError} `failed_precondition`, if a check fails.
 */
export async function transfer(
  source: TransferSource,
  target: OpenStore,
  options: TransferOptions,
): Promise<TransferResult> {
  const { system: { clock }, existing, progress, signal } = options;
  if (target.kv.can.evicts) {
    throw new MuonError("unimplemented", `${target.url} is a cache, which may drop the entries`, {
      id: "muon.kv",
    });
  }
  const coversKey = (key: string): boolean => isData(key) && (source.covers?.(key) ?? true);
  const unsupportedBuckets = new Set<string>();
  let totalCount = 0;
  for await (const { key, value } of source.entries()) {
    signal.throwIfAborted();
    totalCount++;
    if (!canStoreHold(target.kv, key)) unsupportedBuckets.add(bucketGroupOf(key));
    if (value.length <= target.kv.can.maxValue) continue;
    throw preconditionError(
      `The value of ${key} has ${value.length} bytes, and ${target.url} takes at most ${target.kv.can.maxValue}`,
    );
  }
  if (unsupportedBuckets.size > 0) {
    throw unsupportedBucketsError(target, [...unsupportedBuckets].sort().join());
  }
  if (existing === "refuse") await checkEmpty(target, options, coversKey);
  if (totalCount === 0 && existing === "replace") {
    throw preconditionError(`The source has no entries: --replace would only empty ${target.url}`);
  }
  const conflictingKeys = await checkUniqueFields(source, target, options);
  // Skip the check of fencing tokens for a store with per-key revisions. It grants no tokens, and one key's revision
  // says nothing about those of other keys.
  if (target.kv.can.revisions !== "key") await checkFencingTokens(await source.revision(), target, options);

  const result = { entries: 0, expired: 0, deleted: 0 };
  const writer = new BatchWriter(target.kv, options);
  const writtenKeys = new Set<string>();
  const writeEntry = async ({ key, value, expires }: TransferEntry) => {
    const ttl = expires === undefined ? undefined : expires - clock.wall();
    if (ttl !== undefined && ttl <= 0) return void result.expired++;
    if (existing === "replace") writtenKeys.add(key);
    await writer.add({ key, value, ...(ttl === undefined ? {} : { ttl }) });
    progress(++result.entries, totalCount);
  };
  const events: TransferEntry[] = [];
  const advice = `${target.url} has only a part of the entries: repeat the command with --force`;
  await options.beforeWrites?.();
  signal.throwIfAborted();
  using _warning = onInterruption(signal, () => options.note(advice));
  try {
    for (const key of conflictingKeys) await writer.add({ key, value: null });
    await writer.flush();
    for await (const entry of source.entries()) {
      if (entry.key.startsWith(OUTBOX_KEY_PREFIX)) events.push(entry);
      else await writeEntry(entry);
    }
    // Write the outbox events last, after the values that they report on, and one at a time, to preserve their order.
    for (const event of events.sort((a, b) => a.revision - b.revision)) {
      await writer.flush().then(() => writeEntry(event));
    }
    await writer.flush();
    if (existing !== "replace") return result;
    result.deleted = [...conflictingKeys].filter((key) => !writtenKeys.has(key)).length;
    result.deleted += await deleteWhere(
      target,
      options,
      ({ key }) => coversKey(key) && !writtenKeys.has(key),
    );
    return result;
  } catch (cause) {
    if (signal.aborted) throw cause;
    if (cause instanceof MuonError) {
      throw new MuonError(cause.status, `${cause.detail}. ${advice}`, { id: "muon.kv", cause });
    }
    options.note(advice);
    throw cause;
  }
}

/** Deletes the entries, other than locks, that `isChosen` accepts. Returns their number. */
export async function deleteWhere(
  { kv }: OpenStore,
  context: TransferContext,
  isChosen: (entry: KvEntry) => boolean,
): Promise<number> {
  const writer = new BatchWriter(kv, context);
  let deletedCount = 0;
  for await (const entry of kv.list("", { signal: context.signal })) {
    if (!isData(entry.key) || !isChosen(entry)) continue;
    await writer.add({ key: entry.key, value: null });
    deletedCount++;
  }
  await writer.flush();
  return deletedCount;
}

function unsupportedBucketsError({ kv, url }: OpenStore, buckets: string): MuonError {
  const message =
    `${url} ${storeWeaknessOf(kv.can)}, so it cannot keep ${buckets}. Add --except ${
      quoteForShell(buckets)
    }, and ` +
    "write those entries to another store with --buckets";
  return new MuonError("unimplemented", message, { id: "muon.kv" });
}

/** Whether a store has entries other than locks. */
export async function hasEntries(store: OpenStore, context: TransferContext): Promise<boolean> {
  return await firstKey(store, context, isData) !== undefined;
}

/** Returns the bucket groups in which a store has entries. Users select buckets by the names of these groups. */
export async function bucketGroupsIn(
  store: OpenStore,
  context: TransferContext,
): Promise<ReadonlySet<string>> {
  return new Set((await countEntriesByBucket(store, context)).keys());
}

/** Returns the number of entries in each bucket group of a store, by the name with which users select the group. */
export function countEntriesByBucket(
  { kv }: OpenStore,
  context: TransferContext,
): Promise<ReadonlyMap<string, number>> {
  return withIdleTimeout(context, async (signal, progressed) => {
    const countsByGroup = new Map<string, number>();
    for await (const { key } of kv.list("", { signal, progressed })) {
      if (isData(key)) {
        countsByGroup.set(bucketGroupOf(key), (countsByGroup.get(bucketGroupOf(key)) ?? 0) + 1);
      }
      progressed();
    }
    return countsByGroup;
  });
}

/** Returns how many locks are held in a store. */
export async function countHeldLocks({ kv }: OpenStore, { signal }: TransferContext): Promise<number> {
  if (storeWeaknessOf(kv.can) !== undefined) return 0;
  return (await Array.fromAsync(kv.list(`${LOCKS_BUCKET}/`, { signal }))).filter(({ key }) =>
    !key.endsWith(LOCK_QUEUE_SUFFIX)
  )
    .length;
}

/**
 * Writes entries in concurrent batches. Each write is a separate commit, which every store supports. Stores combine the
 * commits that arrive together.
 */
class BatchWriter {
  readonly #kv: Kv;
  readonly #context: TransferContext;
  #pendingSteps: KvStep[] = [];
  #bytes = 0;

  constructor(kv: Kv, context: TransferContext) {
    this.#kv = kv;
    this.#context = context;
  }

  async add(step: KvStep): Promise<void> {
    this.#bytes += step.value?.length ?? 0;
    if (
      this.#pendingSteps.push(step) >= WRITE_BATCH_LIMITS.writes || this.#bytes >= WRITE_BATCH_LIMITS.bytes
    ) {
      await this.flush();
    }
  }

  async flush(): Promise<void> {
    const steps = this.#pendingSteps.splice(0);
    this.#bytes = 0;
    // Give each commit its own signal, because Node warns about more than ten listeners on one signal.
    await withIdleTimeout(
      this.#context,
      (signal, progressed) =>
        Promise.all(
          steps.map((step) =>
            this.#kv.commit([step], { signal: AbortSignal.any([signal]), progressed }).then(progressed)
          ),
        ),
    );
  }
}

/** @throws {MuonError} `failed_precondition`, if the target has an entry, other than a lock, that `covers` accepts. */
export async function checkEmpty(
  target: OpenStore,
  context: TransferContext,
  covers: (key: string) => boolean,
): Promise<void> {
  const bucket = (await firstKey(target, context, (key) => isData(key) && covers(key)))?.split("/", 1)[0];
  if (bucket === undefined) return;
  throw preconditionError(
    `${target.url} has entries already, such as in ${bucket}. --force overwrites those with the same keys; --replace also deletes the others`,
  );
}

function firstKey(
  { kv }: OpenStore,
  context: TransferContext,
  isRelevant: (key: string) => boolean,
): Promise<string | undefined> {
  return withIdleTimeout(context, async (signal, progressed) => {
    for await (const { key } of kv.list("", { signal, progressed })) {
      if (isRelevant(key)) return key;
      progressed();
    }
    return undefined;
  });
}

async function checkFencingTokens(
  granted: number,
  target: OpenStore,
  options: TransferOptions,
): Promise<void> {
  let nextRevision = await probeRevision(target, options);
  if (
    nextRevision <= granted && nextRevision > CLOCK_REVISIONS.since &&
    granted - nextRevision < CLOCK_REVISIONS.skew
  ) {
    await sleep(options.system.clock, (granted - nextRevision) / 1_000 + CLOCK_REVISIONS.pause, options);
    nextRevision = await probeRevision(target, options);
  }
  if (nextRevision >= granted) return;
  const problem =
    `Fencing tokens and revisions would go back from ${granted} to ${nextRevision} in ${target.url}`;
  if (!options.allowLowerTokens) {
    throw preconditionError(
      `${problem}. Reset those that your own databases keep, and add --allow_lower_tokens`,
    );
  }
  options.note(problem);
}

/** Returns a store's current revision, by writing a temporary entry and deleting it again. */
function probeRevision({ kv }: OpenStore, context: TransferContext): Promise<number> {
  const key = PROBE_KEY_PREFIX + uuid(context.system.entropy);
  return withIdleTimeout(context, async (signal) => {
    const revision = await kv.commit([{ key, value: new Uint8Array(), ttl: STORE_IDLE_TIMEOUT }], { signal });
    await kv.commit([{ key, value: null }], { signal });
    return revision!;
  });
}

/** Runs `work`, and fails with `unavailable` if `work` reports no progress for too long. */
async function withIdleTimeout<T>(
  { system: { clock }, signal }: TransferContext,
  work: (signal: AbortSignal, progressed: () => void) => Promise<T>,
): Promise<T> {
  const idleController = new AbortController();
  let lastProgressAt = clock.now();
  const checkProgress = (): void => {
    const remainingTime = lastProgressAt + STORE_IDLE_TIMEOUT - clock.now();
    if (remainingTime > 0) timer = clock.after(remainingTime, checkProgress, { background: false });
    else idleController.abort();
  };
  let timer = clock.after(STORE_IDLE_TIMEOUT, checkProgress, { background: false });
  const combinedSignal = AbortSignal.any([signal, idleController.signal]);
  try {
    return await untilAborted(work(combinedSignal, () => lastProgressAt = clock.now()), combinedSignal);
  } catch (error) {
    if (!idleController.signal.aborted) throw error;
    throw new MuonError("unavailable", `A store has not responded within ${STORE_IDLE_TIMEOUT} ms`, {
      id: "muon.kv",
    });
  } finally {
    timer.cancel();
  }
}

function isData(key: string): boolean {
  return !key.startsWith(`${LOCKS_BUCKET}/`) && !key.startsWith(PROBE_KEY_PREFIX);
}

/** Returns the `failed_precondition` error for a check that has failed. */
export function preconditionError(message: string): MuonError {
  return new MuonError("failed_precondition", message, { id: "muon.kv" });
}
