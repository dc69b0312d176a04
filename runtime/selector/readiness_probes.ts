/**
 * Asks nodes whether they are ready, where their registry cannot say so, as with DNS or a fixed list.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { UNLISTED } from "../model/record/foreign_nodes.ts";
import { isObject } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import { type Clock, type Timer, waitAtMost } from "../system/clock.ts";
import type { CandidateGroup } from "./candidates.ts";
import type { NodeState } from "./node_state.ts";
import type { Candidate } from "./selector.ts";

/** Time between two questions to a node, in ms. */
const INTERVAL = 1_000;
/** The same for a node that has no `Debug.Health`. Another program may take over its address. */
const FOREIGN_INTERVAL = 60_000;
/** Longest time that the first call of a service waits for the responses, in ms. */
const FIRST_WAIT = 250;
/** For how long after a call a node outside of the subset is asked, in ms. */
const RECENT = 60_000;
/** Most results that are kept; with more, all are dropped. */
const MAX_RESULTS = 10_000;

/** Why a node that has not responded counts as not ready. */
export const NO_RESPONSE = "no response";

/** How long a question to a node waits for its answer. */
export interface AskOptions {
  /** In ms. */
  readonly timeout: number;
  /** Whether it ends earlier if the node turns out to be gone, or cannot be connected to in a second. */
  readonly endsWhenGone: boolean;
}

/** Calls `Debug.Health` of a node. */
export type AskHealth = (node: Candidate, options?: AskOptions) => Promise<unknown>;

/** What nodes have said, by service and address, and when to ask again. On the edge, it outlives a request. */
export type ProbeResults = Map<string, { unready: string | undefined; next: number }>;

/** Options of {@link ReadinessProbes}. */
export interface ReadinessProbesOptions {
  /** The nodes of one service. */
  readonly nodes: CandidateGroup;
  /** The registry that lists them. */
  readonly registry: Pick<Registry, "readOnly">;
  /** Asks a node. */
  readonly ask: AskHealth;
  /** Keeps the responses. */
  readonly results: ProbeResults;
  /** Times the questions. */
  readonly clock: Clock;
}

/** Asks each new node, and once a second those that this client uses. The only node of a service is never asked. */
export class ReadinessProbes {
  readonly #options: ReadinessProbesOptions;
  readonly #asking = new Map<NodeState, Promise<void>>();
  readonly #seen = new WeakSet<NodeState>();
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: ReadinessProbesOptions) {
    this.#options = options;
  }

  /** Asks the nodes that are due, now and from then on. Call it after each change of the nodes. */
  update(): void {
    const { nodes, clock } = this.#options;
    this.#timer?.cancel();
    if (this.#stopped) return;
    const unmarked = nodes.all.filter((node) => this.#mustBeAsked(node));
    if (nodes.size < 2 || unmarked.length === 0) {
      for (const node of unmarked) this.#set(node, undefined);
      return;
    }
    const preferred = new Set(nodes.preferred);
    const now = clock.now();
    for (const node of unmarked) {
      const isUsed = preferred.has(node) || node.inflight > 0 || now - node.respondedAt < RECENT;
      if (isUsed || node.unready !== undefined || !this.#seen.has(node)) this.#probe(node, now);
    }
    this.#timer = clock.after(INTERVAL, () => this.update());
  }

  /** Waits a short time for the questions in progress. A silent node must not hold up calls to the others. */
  async settled(): Promise<void> {
    if (this.#asking.size === 0) return;
    await waitAtMost(this.#options.clock, FIRST_WAIT, Promise.all(this.#asking.values()), {
      background: false,
    });
  }

  /** Asks no more. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Whether a node may run muon, and has not written its record itself. */
  #mustBeAsked({ node: { metadata }, service }: NodeState): boolean {
    if (metadata.muon === undefined) return false;
    if (service.metadata[UNLISTED] === "true") return true;
    return this.#options.registry.readOnly === true && metadata.registry === undefined;
  }

  #probe(node: NodeState, now: number): void {
    const { results, ask } = this.#options;
    const key = `${node.service.name} ${node.node.address}`;
    const result = results.get(key) ?? { unready: NO_RESPONSE, next: now };
    if (results.size >= MAX_RESULTS) results.clear();
    results.set(key, result);
    this.#seen.add(node);
    this.#set(node, result.unready);
    if (now < result.next || this.#asking.has(node)) return;
    result.next = now + INTERVAL;
    const asking = ask(node).then(unreadyIn, (error): string | undefined => {
      const { status } = MuonError.from(error);
      if (status === "unavailable" || status === "deadline_exceeded") return NO_RESPONSE;
      if (status === "unimplemented" || status === "not_found") result.next = now + FOREIGN_INTERVAL;
      // Other errors, as from a node that is overloaded, say nothing about its checks.
      return result.unready === NO_RESPONSE && status !== "canceled" ? undefined : result.unready;
    }).then((unready) => {
      this.#asking.delete(node);
      result.unready = unready;
      this.#set(node, unready);
    });
    this.#asking.set(node, asking);
  }

  #set(node: NodeState, unready: string | undefined): void {
    if (node.probedUnready === unready) return;
    node.probedUnready = unready;
    this.#options.nodes.healthChanged();
  }
}

/** Reads the response of `Debug.Health`. A program in another language may return anything. */
function unreadyIn(health: unknown): string | undefined {
  if (!isObject(health)) return undefined;
  if (health.status === "starting" || health.status === "stopping") return health.status;
  return isObject(health.unready) ? Object.keys(health.unready).sort().join(", ") : undefined;
}
