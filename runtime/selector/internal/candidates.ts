/**
 * The nodes known of one service, and the subset of them that this client calls.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import { compare, mergeRecords, sortedById } from "../../base/model/record/record_set.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { EjectionPolicy } from "../ejection.ts";
import { type Eligible, findEligible } from "./eligible.ts";
import { type Ejected, type NodeGroup, NodeState, type Version } from "./node_state.ts";
import { rankOf } from "../strategies/rendezvous.ts";
import type { Candidate, Filter, PickContext, Weight } from "../selector.ts";

/** Calls in flight for each node of the subset, on average, above which it grows. */
export const BUSY_CALLS = 2;
/** Lowest latency of a node, in ms, at which it grows: more connections do not make calls faster that take less. */
export const BUSY_TIME = 10;
/** Results that are kept for calls with different endpoints, filters or weights; with more, all are dropped. */
const MAX_KEPT = 256;
/** Changed nodes up to which each is put into its place; with more, all are sorted. */
const FEW = 8;
const NONE: readonly NodeState[] & readonly never[] = [] as never[];

/** What a {@link CandidateGroup} needs. */
export interface CandidateGroupOptions {
  /** Time. */
  readonly clock: Clock;
  /** When a node is ejected. */
  readonly ejection: EjectionPolicy;
  /** Called when a node is. */
  readonly ejected: (node: Candidate, why: Ejected) => void;
  /** Called when calls begin to avoid a node that is silent. @default {nothing is called} */
  readonly avoided?: (node: Candidate) => void;
  /** Called with each node whose address is no longer listed. @default {nothing is called} */
  readonly removed?: (node: NodeState) => void;
  /** How many nodes to call while they are not busy; `Infinity`: all. */
  readonly subset: number;
  /** The client's own, so that each client has another subset. */
  readonly seed: number;
  /** Filters for every call. */
  readonly filters: readonly Filter[];
  /** Weights for every call. */
  readonly weights: readonly Weight[];
}

/** A version with its nodes, sorted by id. */
interface VersionNodes {
  readonly version: Version;
  readonly nodes: readonly NodeState[];
}

/** The eligible nodes of calls with the same endpoint, filters and weights. */
interface Kept {
  readonly filters: readonly Filter[];
  readonly weights: readonly Weight[];
  readonly ejection: PickContext["ejection"];
  readonly all: boolean;
  readonly eligible: Eligible;
}

/**
 * The nodes of one service. A change costs what changed and a copy of some lists; what was found for a call is kept until a
 * node changes, comes, goes, is ejected or is back.
 */
export class CandidateGroup implements NodeGroup {
  readonly clock: Clock;
  readonly ejection: EjectionPolicy;
  readonly ejected: (node: Candidate, why: Ejected) => void;
  readonly #options: CandidateGroupOptions;
  /** Whether the results of the selector's own filters and weights may be kept. */
  readonly #cacheable: boolean;
  #versions: ReadonlyMap<string, VersionNodes> = new Map();
  /** Records that are not applied yet. */
  #pending: readonly ServiceRecord[] | undefined;
  #all: readonly NodeState[] = [];
  #ranked: readonly NodeState[] = [];
  /** Size of the subset. */
  #subset: number;
  #inflight = 0;
  /** By endpoint. */
  readonly #kept = new Map<string, Kept[]>();
  #keptCount = 0;

  constructor(options: CandidateGroupOptions) {
    this.clock = options.clock;
    this.ejection = options.ejection;
    this.ejected = options.ejected;
    this.#options = options;
    this.#subset = options.subset;
    this.#cacheable = areCacheable(options.filters) && areCacheable(options.weights);
  }

  /** Every node, sorted by version and id. */
  get all(): readonly NodeState[] {
    if (this.#pending !== undefined) this.#apply(this.#pending);
    return this.#all;
  }

  get size(): number {
    return this.all.length;
  }

  /** The nodes in the order of this client, up to the last one that the subset needs to be full of ready nodes. */
  get preferred(): readonly NodeState[] {
    let missing = Math.min(this.#subset, this.size);
    const last = this.#ranked.findIndex(({ unready }) => unready === undefined && --missing === 0);
    return last < 0 ? this.#ranked : this.#ranked.slice(0, last + 1);
  }

  /** Whether a call is in flight. */
  get busy(): boolean {
    return this.#inflight > 0;
  }

  /** Replaces the records. A node that stays at its address keeps its health. Many changes between two calls cost one. */
  set(records: readonly ServiceRecord[]): void {
    this.#pending = records;
  }

  #apply(records: readonly ServiceRecord[]): void {
    this.#pending = undefined;
    const versions = new Map<string, VersionNodes>();
    const added: NodeState[] = [];
    const removed = new Set<NodeState>();
    const unique = new Set(records.map(({ version }) => version)).size === records.length;
    for (const record of unique ? records : mergeRecords(records)) {
      const known = this.#versions.get(record.version);
      versions.set(record.version, this.#update(known, { record, added, removed }));
    }
    for (const [version, { nodes }] of this.#versions) {
      if (!versions.has(version)) { for (const node of nodes) removed.add(node); }
    }
    this.#versions = versions;
    const lists = [...versions].sort(([a], [b]) => compare(a, b)).map(([, { nodes }]) => nodes);
    this.#all = lists.length === 1 ? lists[0]! : NONE.concat(...lists);
    if (added.length > 0 || removed.size > 0) this.#ranked = rerank(this.#ranked, { added, removed });
    this.#forget();
    const reused = new Set(added.map(({ node }) => node.address));
    for (const gone of removed) if (!reused.has(gone.node.address)) this.#options.removed?.(gone);
  }

  /**
   * The nodes that may serve a call; see {@link findEligible}.
   *
   * @param all Whether to choose among all nodes, in order of version and id, and not among the subset.
   */
  eligible(call: PickContext, all: boolean): Eligible {
    const { endpoint, ejection, filters, weights = NONE } = call;
    // Applies changes that are pending.
    const { size } = this;
    const usual = call.tried.length === 0 && call.fits === undefined;
    if (usual) {
      for (const kept of this.#kept.get(endpoint) ?? NONE) {
        if (kept.all !== all || kept.ejection !== ejection) continue;
        if (!areSame(kept.filters, filters) || !areSame(kept.weights, weights)) continue;
        const { eligible } = kept;
        if (eligible.until === Infinity || this.clock.now() < eligible.until) return eligible;
        this.#forget();
        break;
      }
    }
    // Where the subset has all nodes, their order is the same for every strategy.
    const every = all || this.#subset >= size;
    const eligible = findEligible(call, {
      nodes: every ? this.#all : this.#ranked,
      versions: Array.from(this.#versions.values(), ({ version }) => version),
      limit: every ? Infinity : this.#subset,
      filters: joined(this.#options.filters, filters),
      weights: joined(this.#options.weights, weights),
      now: () => this.clock.now(),
    });
    if (usual && this.#cacheable && areCacheable(filters) && areCacheable(weights)) {
      this.#keep(endpoint, { filters: [...filters], weights: [...weights], ejection, all, eligible });
    }
    return eligible;
  }

  callBegan(): void {
    this.#inflight++;
  }

  callEnded(latency: number): void {
    this.#inflight--;
    if (latency < BUSY_TIME || this.#inflight <= BUSY_CALLS * this.#subset || this.#subset >= this.size) {
      return;
    }
    this.#subset++;
    this.#forget();
  }

  /** Halves the subset if it has grown. It grows again if that is too few. */
  shrink(): void {
    const { subset } = this.#options;
    if (this.#subset === subset) return;
    this.#subset = Math.max(subset, this.#subset >>> 1);
    this.#forget();
  }

  avoided(node: Candidate): void {
    this.#options.avoided?.(node);
  }

  healthChanged(): void {
    this.#forget();
  }

  /** The nodes of a version as its new record lists them. */
  #update(
    known: VersionNodes | undefined,
    { record, added, removed }: {
      readonly record: ServiceRecord;
      readonly added: NodeState[];
      readonly removed: Set<NodeState>;
    },
  ): VersionNodes {
    if (known?.version.record === record) return known;
    const version = known?.version ?? { record, score: 0 };
    version.record = record;
    const before = known?.nodes ?? [];
    const after = sortedById(record.nodes);
    // Mostly one node of many has changed: only what lies between the unchanged ends is looked at.
    let start = 0;
    while (start < before.length && before[start]!.node === after[start]) start++;
    let rest = 0;
    const most = Math.min(before.length, after.length) - start;
    while (rest < most && before[before.length - 1 - rest]!.node === after[after.length - 1 - rest]) rest++;
    const old = new Map(before.slice(start, before.length - rest).map((node) => [node.node.id, node]));
    const changed = after.slice(start, after.length - rest).map((node) => {
      const state = old.get(node.id);
      if (state !== undefined && state.node.address === node.address) {
        old.delete(node.id);
        state.node = node;
        return state;
      }
      const rank = rankOf(this.#options.seed, node.id);
      const created = new NodeState(node, { version, rank, group: this });
      added.push(created);
      return created;
    });
    for (const state of old.values()) removed.add(state);
    const nodes = before.slice(0, start).concat(changed, before.slice(before.length - rest));
    return { version, nodes };
  }

  #keep(endpoint: string, found: Kept): void {
    if (this.#keptCount >= MAX_KEPT) this.#forget();
    this.#keptCount++;
    const kept = this.#kept.get(endpoint);
    // The newest first: weights that were replaced are never looked up again.
    this.#kept.set(endpoint, [found, ...kept ?? []]);
  }

  #forget(): void {
    if (this.#keptCount === 0) return;
    this.#keptCount = 0;
    this.#kept.clear();
  }
}

/** Removes and adds nodes. The others keep their order. */
function rerank(
  ranked: readonly NodeState[],
  { added, removed }: { readonly added: readonly NodeState[]; readonly removed: ReadonlySet<NodeState> },
): readonly NodeState[] {
  if (added.length + removed.size > FEW) {
    return ranked.filter((node) => !removed.has(node)).concat(added).sort((a, b) => a.rank - b.rank);
  }
  const nodes = [...ranked];
  for (const node of removed) nodes.splice(nodes.indexOf(node, placeOf(nodes, node.rank)), 1);
  for (const node of added) nodes.splice(placeOf(nodes, node.rank), 0, node);
  return nodes;
}

/** Index of the first node that has this rank or a higher one. */
function placeOf(nodes: readonly NodeState[], rank: number): number {
  let low = 0;
  for (let high = nodes.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (nodes[middle]!.rank < rank) low = middle + 1;
    else high = middle;
  }
  return low;
}

function areSame(some: readonly unknown[], others: readonly unknown[]): boolean {
  if (some.length !== others.length) return false;
  for (let i = 0; i < some.length; i++) if (some[i] !== others[i]) return false;
  return true;
}

function areCacheable(list: readonly { readonly cacheable?: boolean }[]): boolean {
  return list.every(({ cacheable }) => cacheable === true);
}

function joined<T>(some: readonly T[], others: readonly T[]): readonly T[] {
  return some.length === 0 ? others : others.length === 0 ? some : [...some, ...others];
}
