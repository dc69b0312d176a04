/**
 * Distributed locks and leader election, in the store that `--kv` chooses.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type {
  AnyResource,
  BuiltInResource,
  Resource,
  ResourceContext,
  ResourceFact,
} from "../../runtime/base/model/resource.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { isoTime } from "../../runtime/base/util/iso_time.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { type Fence, fencesOf, LOCKS_BUCKET } from "../store/fence.ts";
import { checkName, fullKeyOf } from "../store/names.ts";
import type { StoreCall } from "../kv/stores.ts";
import { SelfRenewingLease } from "./lease.ts";
import { LOCK_TTL, type LockGrant, type LockRequest, type LockStore, lockStore } from "./lock_store.ts";
import type { Lease, Lock, LockHolder, WaitOptions } from "./sync.ts";

/**
 * How long a leader waits after its term before it tries to be elected again, in ms. Other candidates can win
 * meanwhile.
 */
const REELECTION_DELAY = 1_000;
/** The maximum number of lock holders that the resource's report lists. */
const MAX_REPORTED_HOLDERS = 10;

/** Options of {@link lock}. */
export interface LockOptions {
  /** Time after which the lock of a dead process expires, in ms, from 100 to one day. @default {15_000} */
  readonly ttl?: number;
}

/**
 * Declares a lock. All processes that use the same store share it. Listing it in `uses` does not acquire it, but makes the
 * service ready only while the store responds.
 *
 * @throws {TypeError | RangeError} If the name or `ttl` is invalid.
 *
 * @example
 * ```ts
 * const nightly = lock("nightly-report");
 *
 * await using lease = await ctx.use(nightly).acquire();
 * await ctx.use(reports).set("today", report, { lease }); // Refused if the lock was lost meanwhile
 * ```
 */
export function lock(name: string, options: LockOptions = {}): Resource<Lock> {
  checkOptionNames(options, { names: ["ttl"], of: "lock" });
  const { ttl = LOCK_TTL.default } = options;
  checkName("lock", name);
  if (typeof ttl !== "number" || !(ttl >= LOCK_TTL.min && ttl <= LOCK_TTL.max)) {
    throw new RangeError(
      `ttl of the lock ${name} must be ${LOCK_TTL.min} to ${LOCK_TTL.max} ms: current value is ${
        valueText(ttl)
      }`,
    );
  }
  const resource: Resource<DistributedLock> & BuiltInResource = {
    name: `lock ${name}`,
    isBuiltIn: true,
    open(context) {
      const { hostname, pid } = context.system.platform;
      const sharedState = {
        context,
        locks: context.use(lockStore),
        leases: new Set<Lease>(),
        closing: new AbortController(),
      };
      return new DistributedLock(sharedState, { lock: name, ttl, node: `${hostname}:${pid}` });
    },
    ready: (lock) => lock.ready(),
    bind: (lock, call) => withTrackedCalls(lock.within(call), call),
    report: (lock) => lock.report(),
    close: (lock) => lock.close(),
  };
  return resource as AnyResource;
}

/** The state that all handlers and keys of a declared lock share. */
interface SharedLockState {
  readonly context: ResourceContext;
  readonly locks: LockStore;
  readonly leases: Set<Lease>;
  readonly closing: AbortController;
}

class DistributedLock implements Lock {
  readonly #sharedState: SharedLockState;
  readonly #lockRequest: LockRequest;

  constructor(shared: SharedLockState, claim: LockRequest) {
    this.#sharedState = shared;
    this.#lockRequest = claim;
  }

  within(call: StoreCall): DistributedLock {
    return new DistributedLock(this.#sharedState, { ...this.#lockRequest, call });
  }

  for(key: string): DistributedLock {
    return new DistributedLock(this.#sharedState, {
      ...this.#lockRequest,
      lock: fullKeyOf(this.#lockRequest.lock, key),
    });
  }

  async acquire(options: WaitOptions = {}): Promise<SelfRenewingLease> {
    checkOptionNames(options, { names: ["signal"], of: "lock.acquire" });
    const { signal } = options;
    const inheritedFences = fencesOf(this.#lockRequest.call);
    return this.#createLease(
      await this.#sharedState.locks.wait(this.#lockRequest, this.#combineSignals(signal)),
      inheritedFences,
    );
  }

  async try(): Promise<Lease | undefined> {
    const inheritedFences = fencesOf(this.#lockRequest.call);
    const grant = await this.#sharedState.locks.take(this.#lockRequest, this.#combineSignals());
    return grant && this.#createLease(grant, inheritedFences);
  }

  async holder(): Promise<LockHolder | undefined> {
    const storedLock = await this.#sharedState.locks.read(this.#lockRequest.lock, this.#lockRequest.call);
    return storedLock && { node: storedLock.node, since: storedLock.since, token: storedLock.token };
  }

  async lead(work: (term: Lease) => unknown, options: WaitOptions = {}): Promise<void> {
    checkOptionNames(options, { names: ["signal"], of: "lock.lead" });
    if (typeof work !== "function") {
      throw new TypeError(`lead needs a function: current value is ${valueText(work)}`);
    }
    const signal = this.#combineSignals(options.signal);
    try {
      for (;;) {
        await this.#leadOneTerm(work, signal);
        await sleep(this.#sharedState.context.system.clock, REELECTION_DELAY, { signal });
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  ready(): Promise<void> {
    return this.#sharedState.locks.store.ready(LOCKS_BUCKET);
  }

  async report(): Promise<ResourceFact[]> {
    const { lock: name } = this.#lockRequest;
    const reportLines: ResourceFact[] = [];
    for await (const { lock, node, since } of this.#sharedState.locks.held(name)) {
      if (reportLines.length === MAX_REPORTED_HOLDERS) {
        return [...reportLines, { name: "more holders", value: "not shown" }];
      }
      reportLines.push({
        name: lock === name ? "holder" : `holder of ${lock.slice(name.length + 1)}`,
        value: node,
        note: `since ${isoTime(since)}`,
      });
    }
    return reportLines.length > 0 ? reportLines : [{ name: "holder", value: "nobody" }];
  }

  /** Ends all waits and releases all leases, so that other processes need not wait for their expiry. */
  async close(): Promise<void> {
    const { closing, leases } = this.#sharedState;
    const message = `The lock ${this.#lockRequest.lock} is closed, because its mesh or service has stopped`;
    closing.abort(new MuonError("canceled", message, { id: "muon.sync" }));
    await Promise.all([...leases].map((lease) => lease.release()));
  }

  async #leadOneTerm(work: (termLease: Lease) => unknown, signal: AbortSignal): Promise<void> {
    const { log } = this.#sharedState.context;
    await using termLease = await this.acquire({ signal });
    signal.throwIfAborted();
    signal.addEventListener("abort", () => termLease.interrupt(signal.reason), { signal: termLease.signal });
    log.info("elected as leader", { lock: termLease.lock });
    try {
      await work(termLease);
    } catch (error) {
      log[termLease.signal.aborted ? "debug" : "error"]("the work of a leader failed", {
        lock: termLease.lock,
        error,
      });
    }
  }

  #createLease(grant: LockGrant, inheritedFences: readonly Fence[]): SelfRenewingLease {
    const { locks, leases, context: { log, system: { clock } } } = this.#sharedState;
    const lease = new SelfRenewingLease(grant, {
      locks,
      inheritedFences,
      clock,
      log,
      onEnded: (): void => void leases.delete(lease),
    });
    leases.add(lease);
    return lease;
  }

  #combineSignals(signal?: AbortSignal): AbortSignal {
    const signals = [signal, this.#lockRequest.call?.signal, this.#sharedState.closing.signal];
    return AbortSignal.any(signals.filter((candidate) => candidate !== undefined));
  }
}
