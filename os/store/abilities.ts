/**
 * Refuses what a store cannot do, with the stores that can.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { unsharedFilesOf } from "../../runtime/system/unshared_files.ts";
import { type Db, DB_METHODS } from "./db.ts";
import type { Kv, KvAbilities } from "./kv.ts";

/**
 * Returns the built-in stores that have all abilities, for advice.
 *
 * @param kv The store in use. SQLite is named only if its process is known to be meant for one host.
 */
export function completeStores(kv?: object): string {
  return `${sqliteFor(kv)}postgres, mysql, redis, etcd, consul or nats`;
}

/** Returns `sqlite, ` to begin a list of stores, or nothing if the process of a store may be meant for several hosts. */
export function sqliteFor(kv: object | undefined): string {
  return kv !== undefined && unsharedFilesOf(kv) === undefined ? "sqlite, " : "";
}

/** The methods that only some stores have. */
const OPTIONAL = ["dump", "migrate", "ready", "addUnique", "listUnique", "dropUnique", ...DB_METHODS];

const LACKS = {
  list: "cannot list its keys",
  watch: "cannot watch",
  conditional: "cannot write on the condition of a revision",
} as const;

/** muon's own buckets, by what people know them as. A lost or unnoticed entry breaks each of them. */
const PARTS: Readonly<Record<string, string>> = {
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
 * Returns the error with which a store refuses what its abilities rule out.
 *
 * @param store Name of the store.
 */
export function cannot(store: string, ability: keyof typeof LACKS | "steps"): MuonError {
  const lack = ability === "steps" ? "cannot change several keys at once" : LACKS[ability];
  return unimplemented(`The store ${store} ${lack}. Choose ${completeStores()}`);
}

/** Returns why a store cannot keep muon's own buckets, or `undefined` if it can. */
export function weaknessOf(can: KvAbilities): string | undefined {
  if (can.evicts) return "is a cache, which may drop entries";
  for (const ability of ["watch", "list", "conditional"] as const) {
    if (can[ability] === false) return LACKS[ability];
  }
  if (can.revisions === "key") return "has no revisions that grow over all keys";
  return can.keyOrder === false ? "cannot list in the order of keys" : undefined;
}

/**
 * Checks that a store can keep a key.
 *
 * @param key A key or a prefix.
 * @throws {MuonError} `unimplemented`, if it is in one of muon's own buckets, and the store is not fit for those.
 */
export function checkKeeps(kv: Pick<Kv, "name" | "can">, key: string): void {
  const { name, can } = kv;
  if (keeps({ can }, key)) return;
  const bucket = partOf(key)!;
  const weakness = weaknessOf(can);
  const chosenBy = bucket === "muon.jobs" ? "muon.locks" : bucket;
  const how = bucket === "muon.outbox" ? "the bucket that publishes" : `them: --kv ${chosenBy}=URL`;
  throw unimplemented(
    `The store ${name} ${weakness}, so it cannot keep ${PARTS[bucket]}. Choose ${
      completeStores(kv)
    } for ${how}`,
  );
}

/** Whether a store is fit for a key. */
export function keeps({ can }: Pick<Kv, "can">, key: string): boolean {
  return !Object.hasOwn(PARTS, partOf(key) ?? "") || weaknessOf(can) === undefined;
}

/** Returns the part of muon that a key belongs to. Settings and outboxes have further buckets, whose names begin alike. */
export function partOf(key: string): string | undefined {
  return /^muon\.\w+(?=[./])/.exec(key)?.[0];
}

/** Returns the store, or if it is not fit for muon's own buckets, one that refuses their keys. */
export function withAbilityChecks(kv: Kv): Kv {
  if (weaknessOf(kv.can) === undefined) return kv;
  const checkedGet: Kv["get"] = async (key, options) => {
    checkKeeps(kv, key);
    return await kv.get(key, options);
  };
  const checkedCommit: Kv["commit"] = async (steps, options) => {
    for (const { key } of steps) checkKeeps(kv, key);
    return await kv.commit(steps, options);
  };
  // Not a proxy, and no further promise for a program's keys: a cache is there to be fast.
  return {
    ...Object.fromEntries(
      OPTIONAL.filter((name) => name in kv).map((name) => [name, Reflect.get(kv, name)?.bind(kv)]),
    ),
    ...{ queryOptions: (kv as Partial<Db>).queryOptions },
    name: kv.name,
    can: kv.can,
    format: kv.format,
    get: (key, options) => isOwn({ key }) ? checkedGet(key, options) : kv.get(key, options),
    commit: (steps, options) => steps.some(isOwn) ? checkedCommit(steps, options) : kv.commit(steps, options),
    async *list(prefix, options) {
      checkKeeps(kv, prefix);
      yield* kv.list(prefix, options);
    },
    async *watch(prefix, options) {
      checkKeeps(kv, prefix);
      yield* kv.watch(prefix, options);
    },
    [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
  };
}

function isOwn({ key }: { readonly key: string }): boolean {
  return key.startsWith("muon.");
}

/** Returns what `list` or `watch` of a store without that ability returns: reading it rejects. */
export function refused(store: string, ability: "list" | "watch"): AsyncIterable<never> {
  return { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(cannot(store, ability)) }) };
}

function unimplemented(message: string): MuonError {
  return new MuonError("unimplemented", message, { id: "muon.kv", notProcessed: true });
}
