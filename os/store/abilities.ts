/**
 * Refuses the operations that a store does not support, with errors that name the stores that do.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Db } from "./db.ts";
import type { Kv, KvAbilities } from "./kv.ts";

/**
 * Returns a list of the built-in stores that have all abilities, for the advice in error messages.
 *
 * @param kv The store in use. SQLite is listed only if the store's process is known to be meant for a single host.
 */
export function fullFeaturedStoreNames(kv?: Pick<Kv, "name" | "isMultiHost">): string {
  return `${sqliteSuggestionFor(kv)}postgres, mysql, redis, etcd, consul or nats`;
}

/**
 * Returns `sqlite, ` as the start of a list of suggested stores, or "" if the store's process may be meant for several
 * hosts.
 */
export function sqliteSuggestionFor(kv: Pick<Kv, "name" | "isMultiHost"> | undefined): string {
  return kv !== undefined && !kv.isMultiHost ? "sqlite, " : "";
}

/** The members that only some stores have. The type check fails if `Db` gets a member that is not listed here. */
const OPTIONAL_MEMBERS: Record<
  Exclude<keyof Db, symbol | "name" | "can" | "get" | "commit" | "list" | "watch">,
  true
> = {
  dump: true,
  isCreated: true,
  migrate: true,
  ready: true,
  format: true,
  writtenSince: true,
  followAnnouncements: true,
  readChanges: true,
  readOrigin: true,
  live: true,
  isMultiHost: true,
  queryOptions: true,
  hasCompoundIndexes: true,
  find: true,
  count: true,
  index: true,
  addUnique: true,
  listUnique: true,
  dropUnique: true,
};

const MISSING_ABILITY_TEXTS = {
  list: "cannot list its keys",
  watch: "cannot watch",
  conditional: "cannot write on the condition of a revision",
} as const;

/**
 * muon's own buckets, each with the feature that users know it by. Each of these features breaks if an entry is lost or
 * a change goes unnoticed.
 */
const FEATURES_BY_BUCKET: Readonly<Record<string, string>> = {
  "muon.locks": "locks and jobs",
  "muon.jobs": "jobs",
  "muon.auth": "accounts, keys and rules",
  "muon.config": "settings",
  "muon.router": "routes",
  "muon.load": "the loads of routes",
  "muon.limits": "shared limits",
  "muon.once": "idempotency keys",
  "muon.outbox": "an outbox",
};

/**
 * Returns the error for an operation that needs an ability that the store lacks.
 *
 * @param store Name of the store.
 */
export function missingAbilityError(
  store: string,
  ability: keyof typeof MISSING_ABILITY_TEXTS | "steps",
): MuonError {
  const problem = ability === "steps" ? "cannot change several keys at once" : MISSING_ABILITY_TEXTS[ability];
  return unimplementedError(`The store ${store} ${problem}. Choose ${fullFeaturedStoreNames()}`);
}

/** Returns the reason why a store is unsuitable for muon's own buckets, or `undefined` if it is suitable. */
export function storeWeaknessOf(can: KvAbilities): string | undefined {
  if (can.evicts) return "is a cache, which may drop entries";
  for (const ability of ["watch", "list", "conditional"] as const) {
    if (can[ability] === false) return MISSING_ABILITY_TEXTS[ability];
  }
  if (can.revisions === "key") return "has no revisions that grow over all keys";
  return can.keyOrder === false ? "cannot list in the order of keys" : undefined;
}

/**
 * Checks that a store is suitable for holding a key.
 *
 * @param key A key or a prefix.
 * @throws {MuonError} `unimplemented`, if the key is in one of muon's own buckets, and the store is unsuitable for
 *   those.
 */
export function checkStoreCanHold(kv: Pick<Kv, "name" | "can">, key: string): void {
  const { name, can } = kv;
  if (canStoreHold({ can }, key)) return;
  const bucket = internalBucketOf(key)!;
  const weakness = storeWeaknessOf(can);
  const chosenBy = bucket === "muon.jobs" ? "muon.locks" : bucket;
  const adviceTarget = bucket === "muon.outbox" ? "the bucket that publishes" : `them: --kv ${chosenBy}=URL`;
  throw unimplementedError(
    `The store ${name} ${weakness}, so it cannot keep ${FEATURES_BY_BUCKET[bucket]}. Choose ${
      fullFeaturedStoreNames(kv)
    } for ${adviceTarget}`,
  );
}

/** Whether a store is suitable for holding a key. Only the keys of muon's own buckets have requirements. */
export function canStoreHold({ can }: Pick<Kv, "can">, key: string): boolean {
  return !Object.hasOwn(FEATURES_BY_BUCKET, internalBucketOf(key) ?? "") ||
    storeWeaknessOf(can) === undefined;
}

/**
 * Returns the name of muon's own bucket that a key belongs to, such as `muon.config`. Settings and outboxes have
 * additional buckets whose names begin with that name, and those count too.
 */
export function internalBucketOf(key: string): string | undefined {
  return /^muon\.\w+(?=[./])/.exec(key)?.[0];
}

/**
 * Wraps a store that is unsuitable for muon's own buckets, so that it refuses their keys. A suitable store is returned
 * unchanged.
 */
export function withAbilityChecks(kv: Kv): Kv {
  if (storeWeaknessOf(kv.can) === undefined) return kv;
  const checkedGet: Kv["get"] = async (key, options) => {
    checkStoreCanHold(kv, key);
    return await kv.get(key, options);
  };
  const checkedCommit: Kv["commit"] = async (steps, options) => {
    for (const { key } of steps) checkStoreCanHold(kv, key);
    return await kv.commit(steps, options);
  };
  // Use no proxy, and add no extra promise for a program's own keys, because such a store is usually a cache and must
  // be fast.
  return {
    ...Object.fromEntries(
      Object.keys(OPTIONAL_MEMBERS).filter((name) => name in kv).map((name) => {
        const member: unknown = Reflect.get(kv, name);
        return [name, typeof member === "function" ? member.bind(kv) : member];
      }),
    ),
    name: kv.name,
    can: kv.can,
    get: (key, options) => isMuonKey({ key }) ? checkedGet(key, options) : kv.get(key, options),
    commit: (steps, options) =>
      steps.some(isMuonKey) ? checkedCommit(steps, options) : kv.commit(steps, options),
    async *list(prefix, options) {
      checkStoreCanHold(kv, prefix);
      yield* kv.list(prefix, options);
    },
    async *watch(prefix, options) {
      checkStoreCanHold(kv, prefix);
      yield* kv.watch(prefix, options);
    },
    [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
  };
}

function isMuonKey({ key }: { readonly key: string }): boolean {
  return key.startsWith("muon.");
}

/** Returns the result of `list` or `watch` for a store without that ability: an iterable that rejects when it is read. */
export function unsupportedIterable(store: string, ability: "list" | "watch"): AsyncIterable<never> {
  return {
    [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(missingAbilityError(store, ability)) }),
  };
}

function unimplementedError(message: string): MuonError {
  return new MuonError("unimplemented", message, { id: "muon.kv", notProcessed: true });
}
