/**
 * The store `ring`: a cache in the memory of the nodes that call `serveRing`. Each key has one owner among them.
 *
 * @module
 */

import type { Client, Credentials } from "../../runtime/base/model/call.ts";
import type { Caller } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type { Node } from "../../runtime/base/model/record/record.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { definePlugin, type PluginContext } from "../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { osCredentials } from "../auth/credentials.ts";
import { directCallOptions } from "../shared/registered_nodes.ts";
import { RingMembers } from "./members.ts";
import { missingAbilityError, unsupportedIterable } from "../store/abilities.ts";
import {
  type Kv,
  type KvAbilities,
  type KvEntry,
  type KvOptions,
  type KvStep,
  nextRevision,
  throwIfAborted,
} from "../store/kv.ts";
import { storeEndpointsOf, type StoreMethods } from "../kv/service_methods.ts";

/** The methods that each member of a ring serves. */
export type RingMethods = Pick<StoreMethods, "get" | "commit">;

/**
 * The name and the abilities of the store `ring`. It cannot check revisions, because two members may own the same key
 * while the membership changes.
 */
export const RING_STORE_INFO: Pick<Kv, "name" | "can"> = {
  name: "ring",
  can: {
    steps: 1,
    durable: false,
    minTtl: 1,
    maxValue: 2 ** 20,
    keepTtl: true,
    list: false,
    watch: false,
    conditional: false,
    evicts: true,
    revisions: "key",
  },
};

/** The id of the error with which a member refuses a key that it does not own. */
export const KEY_MOVED_ERROR_ID = "muon.ring";

/** The service names of the rings of which this process is a member. */
export const ownRings: Resource<Set<string>> = { name: "own rings", open: () => new Set() };

/** The delay before each retry while this process and a member disagree on who owns a key, in ms. */
const RETRY_DELAYS: readonly number[] = [20, 80, 200, 400, 800, 1_500];
/** After this many failed calls, a member counts as dead. */
const MAX_FAILURES_PER_MEMBER = 3;
/** The bytes of a message that are reserved for everything except the value. */
const MESSAGE_OVERHEAD = 4_096;

/**
 * Returns the definition of a ring's service as its clients need it, without the members' resources and guards.
 *
 * @throws {TypeError} If the name of the ring is invalid.
 */
export function ringDefinition(name: string | undefined): ServiceDefinition<RingMethods> {
  return {
    name: serviceNameOf(name),
    version: "1.0.0",
    handler: "Ring",
    metadata: {},
    forward: [],
    interceptors: [],
    endpoints: storeEndpointsOf("Ring", { get: "read", commit: "write" }),
    subscriptions: [],
  };
}

function serviceNameOf(name: string | undefined): string {
  if (name === undefined) return "muon.ring";
  if (typeof name === "string" && name.length <= 40 && /^[a-z\d]+([.-][a-z\d]+)*$/.test(name)) {
    return `muon.ring.${name}`;
  }
  throw new TypeError(
    `The name of a ring must be 1 to 40 lower-case letters and digits, with "." or "-" between them: current value is ${
      valueText(name)
    }`,
  );
}

class RingKv implements Kv {
  readonly name = RING_STORE_INFO.name;
  readonly can: KvAbilities;
  readonly #definition: ServiceDefinition<RingMethods>;
  readonly #caller: Caller;
  readonly #credentials: Credentials;
  readonly #clock: Clock;
  readonly #members: RingMembers;
  readonly #ownRings: ReadonlySet<string>;
  readonly #clients = new WeakMap<Node, Client<RingMethods>>();

  constructor(context: PluginContext<Record<never, never>, "kv">) {
    const { address, caller, limits, system } = context;
    this.can = {
      ...RING_STORE_INFO.can,
      maxValue: Math.min(RING_STORE_INFO.can.maxValue, limits.maxMessage - MESSAGE_OVERHEAD),
    };
    this.#definition = ringDefinition(address);
    this.#caller = caller;
    this.#credentials = caller.use(osCredentials);
    this.#clock = system.clock;
    this.#ownRings = caller.use(ownRings);
    this.#members = new RingMembers(this.#definition.name, context);
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return await this.#callOwner(key, (owner) => owner.get({ key }), { isRead: true, options }) ?? undefined;
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (steps.length > 1) throw missingAbilityError(this.name, "steps");
    if (steps.length === 0) return 0;
    if (steps[0]!.revision !== undefined) throw missingAbilityError(this.name, "conditional");
    const result = await this.#callOwner(steps[0]!.key, (owner) => owner.commit({ steps }), {
      isRead: false,
      options,
    });
    return result === undefined ? nextRevision(0, this.#clock.wall()) : result.revision;
  }

  list(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "list");
  }

  watch(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "watch");
  }

  /** Readiness does not require any member, because the first member must be ready before it is registered. */
  ready(): Promise<void> {
    return this.#members.load();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#members[Symbol.asyncDispose]();
  }

  /**
   * Calls the member that owns a key, with retries. There is no failover to another member, because the owner would go
   * on serving the old value.
   *
   * @returns `undefined` if the ring has no registered member, but this process is a member, for example while it
   *   stops. Nobody has an old value then, so a read misses, and a write counts as evicted at once.
   */
  async #callOwner<T>(
    key: string,
    call: (owner: Client<RingMethods>) => PromiseLike<T>,
    { isRead, options }: { readonly isRead: boolean; readonly options: KvOptions | undefined },
  ): Promise<T | undefined> {
    if (!this.#members.isLoaded) await untilAborted(this.#members.load(), options?.signal);
    const failureCountsByAddress = new Map<string | undefined, number>();
    for (let tries = 0;; tries++) {
      throwIfAborted(options);
      const owner = this.#members.ownerOf(key);
      if (owner === undefined && this.#ownRings.has(this.#definition.name)) return undefined;
      let failure: MuonError | undefined;
      try {
        if (owner !== undefined) return await call(this.#clientOf(owner));
      } catch (error) {
        if (!(error instanceof MuonError)) throw error;
        if (error.status === "deadline_exceeded") throw this.#unavailableError(error, isRead);
        if (error.status !== "unavailable" && error.status !== "not_found") throw error;
        failure = error;
      }
      const hasMoved = failure?.id === KEY_MOVED_ERROR_ID;
      const isSafeToRetry = isRead || hasMoved || failure === undefined || failure.notProcessed;
      const failureCount = (failureCountsByAddress.get(owner?.address) ?? 0) + (hasMoved ? 0 : 1);
      failureCountsByAddress.set(owner?.address, failureCount);
      // Fail after a few failed calls to the same member. A member that stops leaves the registry first, whereas a
      // crashed member stays listed for a long time, so waiting is useless.
      if (!isSafeToRetry || failureCount === MAX_FAILURES_PER_MEMBER || tries === RETRY_DELAYS.length) {
        throw this.#unavailableError(failure, isSafeToRetry);
      }
      await sleep(this.#clock, RETRY_DELAYS[tries]!, { signal: options?.signal });
    }
  }

  #clientOf(node: Node): Client<RingMethods> {
    let client = this.#clients.get(node);
    if (client === undefined) {
      client = this.#caller.client(this.#definition, {
        ...directCallOptions(node),
        credentials: this.#credentials,
      });
      this.#clients.set(node, client);
    }
    return client;
  }

  #unavailableError(cause: MuonError | undefined, isSafeToRetry: boolean): MuonError {
    const { name } = this.#definition;
    const outcomeText = isSafeToRetry ? "" : ". It is unknown whether the write has happened";
    const message = cause === undefined
      ? `${name} has no member: start a service with serveRing, or "muon os" for the ring without a name`
      : `The member of ${name} that owns the key cannot be used: ${cause.detail}${outcomeText}`;
    return new MuonError("unavailable", message, { id: "muon.kv", cause });
  }
}

export default definePlugin({
  kind: "kv",
  name: "ring",
  // The ring finds its members in the registry, so it has the registry's namespace.
  namespaces: true,
  create: (context): Kv => new RingKv(context),
});
