/**
 * The services `muon.ring` and `muon.ring.NAME`. Each node is a member, and keeps its share of a cache in memory.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import { checkNames } from "../../runtime/base/model/policy.ts";
import type { Resource, ResourceContext, ResourceFact } from "../../runtime/base/model/resource.ts";
import { ownerOf } from "../../runtime/selector/strategies/rendezvous.ts";
import type { Service } from "../../runtime/service/service.ts";
import type { Timer } from "../../runtime/base/system/clock.ts";
import { allowInOs } from "../auth/allow.ts";
import { checkStoreCanHold, missingAbilityError } from "../store/abilities.ts";
import { KEY_MOVED_ERROR_ID, ownRings, RING_STORE_INFO, ringDefinition, type RingMethods } from "./driver.ts";
import { fencesOf } from "../store/fence.ts";
import { checkedKeyText, checkedStep, invalidInputError } from "../kv/service_methods.ts";
import { RingMembers } from "./members.ts";
import { Shard } from "./shard.ts";

/** The default memory limit of a member, in bytes. */
const DEFAULT_MEMORY_LIMIT = 64 * 2 ** 20;
/**
 * The heartbeat with which a member detects that its process was frozen, in ms. It ticks at the interval `every`. After
 * a gap of more than `frozen`, the registry may have dropped the member.
 */
const HEARTBEAT = { every: 1_000, frozen: 5_000 } as const;

/** Options of {@link serveRing}. */
export interface RingOptions {
  /** Name of the ring, for `--kv ring:NAME`. @default {the ring of `muon os`, which is `ring:`} */
  readonly name?: string;
  /** The maximum memory for this member's entries, in bytes. The setting `ring_memory` overrides it. @default {64 MiB} */
  readonly memory?: number;
}

/**
 * Makes each instance of a service a member of a ring, and returns the service. Call it before the service starts.
 *
 * @throws {TypeError} If the name is invalid, or an option is unknown.
 *
 * @example
 * ```ts
 * await serveRing(createService(), { name: "shop" }).handle(new Shop()).run(); // --kv pages=ring:shop
 * ```
 */
export function serveRing(service: Service, options: RingOptions = {}): Service {
  checkNames(options, { names: ["name", "memory"], of: "serveRing" });
  const { name, memory = DEFAULT_MEMORY_LIMIT } = options;
  const definition = ringDefinition(name);
  const member: Resource<Member> = {
    name: name === undefined ? "ring" : `ring ${name}`,
    open: (context) =>
      new Member(definition.name, context, parseMemoryLimit(context.setting("ring_memory", memory))),
    report: (opened) => opened.report(),
  };
  const methods: RingMethods = {
    async get(input, ctx) {
      const key = checkedKeyText("key", input?.key);
      return (await memberFor(key, ctx)).shardOf(key).get(key);
    },
    async commit(input, ctx) {
      if (!Array.isArray(input?.steps) || input.steps.length === 0) {
        throw invalidInputError("steps must have one step");
      }
      if (input.steps.length > 1 || fencesOf(ctx).length > 0) {
        throw missingAbilityError(RING_STORE_INFO.name, "steps");
      }
      const step = checkedStep(input.steps[0], ctx);
      if (step.revision !== undefined) throw missingAbilityError(RING_STORE_INFO.name, "conditional");
      if ((step.value?.length ?? 0) > RING_STORE_INFO.can.maxValue) {
        throw invalidInputError(`A value may have up to ${RING_STORE_INFO.can.maxValue} bytes`);
      }
      return { revision: (await memberFor(step.key, ctx)).shardOf(step.key).write(step) };
    },
  };
  function memberFor(key: string, ctx: Context): Member | Promise<Member> {
    checkStoreCanHold(RING_STORE_INFO, key);
    return ctx.use(member).loaded();
  }
  return service.handle({ ...definition, uses: [member], interceptors: [allowInOs] }, methods);
}

function parseMemoryLimit(value: unknown): number {
  const limit = typeof value === "string" && /^\d+$/.test(value) ? Number(value) : value;
  if (Number.isSafeInteger(limit) && Number(limit) > 0) return Number(limit);
  throw new RangeError(
    `The memory of a ring (ring_memory) must be a number of bytes above 0: current value is ${
      valueText(value)
    }`,
  );
}

/**
 * Stores the entries whose keys this node owns. An entry is dropped as soon as another member may have owned its key.
 * Otherwise the old value would come back when that member leaves.
 */
class Member implements AsyncDisposable {
  readonly #ringName: string;
  readonly #context: ResourceContext;
  readonly #shard: Shard;
  readonly #members: RingMembers;
  #lastHeartbeat: { readonly timer: Timer; readonly at: number } | undefined;

  constructor(ring: string, context: ResourceContext, limit: number) {
    this.#ringName = ring;
    this.#context = context;
    context.use(ownRings).add(ring);
    const shard = this.#shard = new Shard(limit, context.system.clock);
    this.#members = new RingMembers(ring, context, {
      missed: () => shard.drop(),
      changed: (joined) => {
        const ownAddress = context.address() ?? "";
        const candidates = [ownAddress, ...joined];
        if (!this.#members.has(ownAddress)) shard.drop();
        else if (joined.length > 0) shard.drop((key) => ownerOf(key, candidates) !== ownAddress);
      },
    });
  }

  /** Returns this member once it knows the other members. */
  loaded(): Member | Promise<Member> {
    return this.#members.isLoaded ? this : this.#members.load().then(() => this);
  }

  /**
   * Returns the shard that stores a key. Use the shard at once, because the key's owner may change.
   *
   * @throws {MuonError} `not_found`, if another member owns the key. That is normal while members change, so the status
   *   is not one that causes a warning.
   */
  shardOf(key: string): Shard {
    const { address, system: { clock } } = this.#context;
    if (this.#lastHeartbeat === undefined || clock.now() - this.#lastHeartbeat.at > HEARTBEAT.frozen) {
      this.#heartbeat();
    }
    const ownerAddress = this.#members.ownerOf(key)?.address;
    if (ownerAddress !== undefined && ownerAddress === address()) return this.#shard;
    throw new MuonError(
      "not_found",
      `The member ${address()} of ${this.#ringName} does not own the key; its registry names ${
        ownerAddress ?? "no member"
      }`,
      { id: KEY_MOVED_ERROR_ID, notProcessed: true },
    );
  }

  report(): ResourceFact[] {
    const { entries, bytes, limit } = this.#shard;
    return [{ name: "entries", value: String(entries) }, {
      name: "memory",
      value: `${bytes} of ${limit} bytes`,
    }];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#lastHeartbeat?.timer.cancel();
    await this.#members[Symbol.asyncDispose]();
  }

  #heartbeat(): void {
    const { clock } = this.#context.system;
    const now = clock.now();
    if (now - (this.#lastHeartbeat?.at ?? now) > HEARTBEAT.frozen) this.#shard.drop();
    this.#lastHeartbeat?.timer.cancel();
    this.#lastHeartbeat = { at: now, timer: clock.after(HEARTBEAT.every, () => this.#heartbeat()) };
  }
}
