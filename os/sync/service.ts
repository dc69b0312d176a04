/**
 * The service `muon.sync`: locks for programs that do not use muon. A muon program uses `lock` with `--kv muon:`.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { allowInOs } from "../auth/allow.ts";
import { type Fence, fenceMetadata } from "../store/fence.ts";
import { isKey, isName } from "../store/names.ts";
import { LOCK_TTL, lockStore } from "./lock_store.ts";

/** Input of `Sync.Acquire`. */
export interface AcquireRequest {
  /** Name of the lock, or `name/key`. */
  readonly lock: string;
  /** How long the lock lasts unless it is renewed, in ms. @default {15_000} */
  readonly ttl?: number;
  /** Whether to wait for the lock until the call's deadline. @default {false} */
  readonly wait?: boolean;
  /** A name for the holder, which is shown to people. @default {the caller's address} */
  readonly node?: string;
}

/** The methods of the service `muon.sync`. */
export interface SyncMethods {
  /**
   * Acquires a lock. Fails with `aborted` if the lock is held. Send the returned `metadata` as headers of other calls,
   * so that they write only while the lock is held.
   */
  acquire(
    input: AcquireRequest,
    ctx: Context,
  ): Promise<Fence & { readonly ttl: number; readonly metadata: Readonly<Record<string, string>> }>;
  /** Restarts the lock's time to live. Fails with `aborted` if the lock was lost. */
  renew(input: Fence, ctx: Context): Promise<{ readonly ttl: number }>;
  /** Releases a lock. `released` is false if the lock was already lost. */
  release(input: Fence, ctx: Context): Promise<{ readonly released: boolean }>;
}

/** Definition of the service `muon.sync`. */
export const syncDefinition: ServiceDefinition<SyncMethods> = {
  name: "muon.sync",
  version: "1.0.0",
  handler: "Sync",
  metadata: {},
  forward: [],
  uses: [lockStore],
  interceptors: [allowInOs],
  endpoints: [
    { name: "Sync.Acquire", member: "acquire", kind: "unary", idempotent: false },
    { name: "Sync.Renew", member: "renew", kind: "unary", idempotent: true },
    { name: "Sync.Release", member: "release", kind: "unary", idempotent: true },
  ],
  subscriptions: [],
};

/** Implements the service `muon.sync` with the store that `--kv` chooses. It keeps no state of its own. */
export const syncService: SyncMethods = {
  async acquire(input, ctx) {
    const lockName = validLockNameOf(input);
    const { ttl = LOCK_TTL.default, wait = false, node = ctx.peer.address || "unknown" } = input;
    if (typeof ttl !== "number" || !(ttl >= LOCK_TTL.min && ttl <= LOCK_TTL.max)) {
      throw invalidArgumentError(`ttl must be ${LOCK_TTL.min} to ${LOCK_TTL.max} ms`);
    }
    if (typeof wait !== "boolean") throw invalidArgumentError("wait must be true or false");
    if (!isKey(node)) throw invalidArgumentError("node must be a text of 1 to 512 bytes");
    const locks = ctx.use(lockStore);
    const lockRequest = { lock: lockName, ttl, node, call: ctx };
    const signal = AbortSignal.any([ctx.signal, ctx.stopping]);
    const grant = await (wait ? locks.wait(lockRequest, signal) : locks.take(lockRequest, signal)).catch(
      (cause) => {
        if (!ctx.stopping.aborted) throw cause;
        throw new MuonError("unavailable", "This node of muon.sync is stopping: call again", {
          id: "muon.sync",
          cause,
        });
      },
    );
    if (grant === undefined) {
      throw new MuonError("aborted", `The lock ${lockName} is held`, { id: "muon.sync" });
    }
    return { lock: lockName, token: grant.token, ttl, metadata: fenceMetadata([grant]) };
  },
  async renew(input, ctx) {
    const fence = fenceOf(input);
    const locks = ctx.use(lockStore);
    const storedLock = await locks.read(fence.lock, ctx);
    if (storedLock !== undefined && await locks.renew(fence, storedLock.ttl)) return { ttl: storedLock.ttl };
    throw new MuonError("aborted", `The lock ${fence.lock} is no longer held with this token`, {
      id: "muon.sync",
    });
  },
  release: async (input, ctx) => ({ released: await ctx.use(lockStore).release(fenceOf(input)) }),
};

function validLockNameOf(input: { readonly lock: string } | undefined): string {
  const lockName = typeof input?.lock === "string" ? input.lock : "";
  const [name, key] = lockName.split(/\/(.*)/s);
  if (lockName.startsWith("muon.")) throw invalidArgumentError('Names that begin with "muon." are reserved');
  if (isName(name) && (key === undefined || isKey(key))) return lockName;
  throw invalidArgumentError(
    'lock must be NAME or NAME/KEY; a name has 1 to 128 letters, digits, ".", "-" or "_"',
  );
}

function fenceOf(input: Fence): Fence {
  const lockName = validLockNameOf(input);
  if (Number.isSafeInteger(input.token) && input.token > 0) return { lock: lockName, token: input.token };
  throw invalidArgumentError("token must be the number that Sync.Acquire returned");
}

function invalidArgumentError(message: string): MuonError {
  return new MuonError("invalid_argument", message, { id: "muon.sync" });
}
