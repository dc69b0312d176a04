/**
 * Commits a bucket's write together with its lock conditions and its event. If the store refuses the commit, finds out
 * why.
 *
 * @module
 */

import { endedContext } from "../../runtime/base/model/ended_context.ts";
import { MuonError, textOf } from "../../runtime/base/model/errors.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import type { CapturedEvent } from "../outbox/waiting_event.ts";
import { checkStoreCanHold, fullFeaturedStoreNames } from "../store/abilities.ts";
import { type Fence, fenceConditionOf, fencesOf, LOCKS_BUCKET } from "../store/fence.ts";
import { bucketOf, type Kv, type KvEntry, type KvOptions, type KvStep } from "../store/kv.ts";
import { DELETE_ENTRY, type WriteOptions } from "./bucket_types.ts";
import type { Store, StoreCall } from "./stores.ts";

/** The type of the error detail that marks a revision conflict, so that `update` can distinguish it from other errors. */
const CONFLICT_DETAIL_TYPE = "muon.kv.Changed";

type ExpiryOptions = Pick<WriteOptions, "ttl" | "keepTtl">;

/** The name, the schema and the stores of an open bucket. */
export interface BucketOptions {
  /** Name of the bucket. */
  readonly name: string;
  /** The schema of the bucket's values. */
  readonly schema: StandardSchemaV1;
  /** The store that holds the bucket's entries. */
  readonly store: Store;
  /** The store that holds the locks. */
  readonly locks: Store;
  /** Whether the values are a caller's input, so that a refused value is `invalid_argument`. @default {false} */
  readonly hasCallersValues?: boolean;
}

/** A write whose value and event have been validated against their schemas. */
export interface BucketWrite {
  /** The bucket that is written to. */
  readonly bucket: BucketOptions;
  /** The commit step that sets or deletes the entry. */
  readonly step: KvStep;
  /** The locks that must still be held at the commit, as {@link fencesFor} returns them. */
  readonly fences: readonly Fence[];
  /** The lock that the program has passed as the option `lease`. @default {none} */
  readonly lease?: Fence | undefined;
  /** The event to publish with the write. @default {none} */
  readonly publish?: CapturedEvent | undefined;
}

/** Commits one write, and returns its revision. */
export function commitWrite(write: BucketWrite, call: StoreCall | undefined): Promise<number> {
  const { bucket: { name, store }, step, fences, publish } = write;
  let afterCommit: Promise<void> | undefined;
  const pendingRevision = store.use(
    async (kv, options) => {
      checkStoreSupportsWrite(kv, write);
      const pendingHiding = store.openLoops.hideCreated(kv, [step], options);
      if (pendingHiding !== undefined) await pendingHiding;
      checkCallMayWrite(call, write);
      const steps = [step, ...fences.map(fenceConditionOf)];
      if (publish !== undefined) steps.push(store.publication(publish, call as Parent | undefined));
      const revision = await kv.commit(steps, options);
      if (revision !== undefined) {
        if (publish !== undefined) afterCommit = store.committed(steps.at(-1)!, revision, call);
        return revision;
      }
      await checkLocksAreHeld(kv, write, options);
      throw revisionConflictError(step);
    },
    call,
    `${step.value === null ? "delete" : "set"} ${name}`,
  );
  if (publish === undefined) return pendingRevision;
  return pendingRevision.then((revision) => afterCommit?.then(() => revision) ?? revision);
}

/**
 * Refuses the write of a step that was canceled or has lost its run, because it could replace a newer value. A write with
 * a revision or a lease cannot, so it is allowed.
 */
export function checkCallMayWrite(call: StoreCall | undefined, { step, lease }: BucketWrite): void {
  if (call?.revocation !== undefined && (step.revision ?? lease) === undefined) {
    throw endedContext(call.revocation, "muon.kv");
  }
}

/**
 * @throws {MuonError} If the store cannot perform a write, because the value is too large or the store lacks a needed
 *   ability.
 */
export function checkStoreSupportsWrite(
  kv: Kv,
  { bucket: { store }, step, fences, publish }: BucketWrite,
): void {
  if ((step.value?.length ?? 0) > kv.can.maxValue) {
    throw new MuonError(
      "resource_exhausted",
      `The value of ${step.key} has ${
        step.value!.length
      } bytes, and ${store.url} takes at most ${kv.can.maxValue}`,
      { id: "muon.kv", notProcessed: true },
    );
  }
  if (publish !== undefined) checkStoreCanHold(kv, "muon.outbox/");
  if (kv.can.steps === 1 && (fences.length > 0 || publish !== undefined)) {
    throw new MuonError(
      "unimplemented",
      `The store ${store.url} has no transactions, so it cannot write ${step.key} with a lease or an event. ` +
        `Choose ${fullFeaturedStoreNames(kv)} with --kv`,
      { id: "muon.kv" },
    );
  }
  if (step.keepTtl && !kv.can.keepTtl) {
    throw new MuonError(
      "unimplemented",
      `The store ${store.url} cannot keep the ttl of ${step.key}. Choose ring, ${
        fullFeaturedStoreNames(kv)
      } with --kv`,
      { id: "muon.kv" },
    );
  }
}

/** @throws {MuonError} `aborted`, if one of the locks that protect a write is no longer held. */
export async function checkLocksAreHeld(kv: Kv, write: BucketWrite, options: KvOptions): Promise<void> {
  const { bucket: { store }, step, fences, lease } = write;
  for (const fence of fences) {
    if ((await kv.get(fenceConditionOf(fence).key, options))?.revision === fence.token) continue;
    const otherStoreHint = fence === lease
      ? ""
      : `, or the caller keeps it in another store than ${store.url}`;
    throw new MuonError(
      "aborted",
      `${step.key} was not written: the lock ${fence.lock} is no longer held${otherStoreHint}`,
      { id: "muon.sync" },
    );
  }
}

/** Returns the error for a step that failed because its entry has a different revision. */
export function revisionConflictError({ key, revision }: KvStep): MuonError {
  const reason = revision === 0 ? "it already exists" : `it has another revision than ${revision}`;
  return new MuonError("aborted", `${key} was not written: ${reason}`, {
    id: "muon.kv",
    details: [{ type: CONFLICT_DETAIL_TYPE, value: { key } }],
  });
}

/** Whether a write failed because the entry has a different revision than expected. */
export function isRevisionConflict(error: unknown): error is MuonError {
  return error instanceof MuonError && error.details?.[0]?.type === CONFLICT_DETAIL_TYPE;
}

/** Returns the locks that must be held for a write: those of the call, and the lease that the program has passed. */
export function fencesFor(
  { name, store, locks }: BucketOptions,
  call: StoreCall | undefined,
  lease?: Fence,
): readonly Fence[] {
  if (lease !== undefined && !(typeof lease?.lock === "string" && lease.token > 0)) {
    throw new TypeError(
      `lease must be the result of await lock.acquire(): current value is ${textOf(lease)}`,
    );
  }
  const fences = lease === undefined ? fencesOf(call) : [...fencesOf(call), lease];
  if (fences.length === 0 || store.url === locks.url) return fences;
  throw new MuonError(
    "failed_precondition",
    `The lock ${
      fences[0]!.lock
    } is in the store ${locks.url}, so it cannot protect ${name} in ${store.url}. ` +
      `Choose one store for ${LOCKS_BUCKET} and ${name}`,
    { id: "muon.sync" },
  );
}

/**
 * Refuses an `update` of an existing entry that would delete it, or remove its expiry, without saying so. The errors name
 * the bucket and not the key, which may be a secret.
 */
export function checkUpdateIsMeant(entry: KvEntry, value: unknown, options: ExpiryOptions): void {
  if (value === undefined) {
    throw new TypeError(
      `The function of update has returned nothing for an existing entry of ${bucketOf(entry.key)}. ` +
        'Return the value to keep the entry, or DELETE_ENTRY of "@muon/muon/os" to delete it',
    );
  }
  if (value !== DELETE_ENTRY) checkExpiryIsMeant(entry, options, "update");
}

/** @throws {TypeError} If a write that changes an entry would remove its expiry without saying so. */
export function checkExpiryIsMeant(
  { key, isExpiring }: KvEntry,
  { ttl, keepTtl }: ExpiryOptions,
  operation: string,
): void {
  if (!isExpiring || ttl !== undefined || keepTtl !== undefined) return;
  throw new TypeError(
    `This entry of ${bucketOf(key)} expires, so ${operation} needs an option: ` +
      "{ keepTtl: true } to keep its expiry, { ttl } for a new one, or { keepTtl: false } to remove it",
  );
}
