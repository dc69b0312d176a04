/**
 * Types for selecting the node that serves a call: filters, weights and strategies.
 *
 * @module
 */

import type { Node, ServiceRecord } from "./record/record.ts";

/** A node that may be picked, with what this process knows of its health. */
export interface Candidate {
  /** The node. */
  readonly node: Node;
  /** The record that lists it: one service in one version. */
  readonly service: ServiceRecord;
  /** Calls of this process to the node that are in flight. */
  readonly inflight: number;
  /**
   * Moving average of its response times in ms; 0 before its first response. It falls by 63 % in 10 s without a response, so
   * that a node that was slow once gets another chance.
   */
  readonly latency: number;
  /**
   * Time on the steady clock, in ms, until which the node is ejected because calls to it failed; 0 if it is not. After
   * timeouts, that may apply only to the endpoints that timed out.
   */
  readonly ejectedUntil: number;
  /** Whether its last answer was an error that is not the caller's fault, such as `internal`. @default {false} */
  readonly failing?: boolean | undefined;
  /** Why the node is not ready: the names of its failing checks. @default {it is ready} */
  readonly unready?: string | undefined;
}

/** The call for which a node is picked. */
export interface PickContext {
  /** Service that is called. */
  readonly service: string;
  /** Endpoint that is called. */
  readonly endpoint: string;
  /** Filters of this call, beside the selector's own. */
  readonly filters: readonly Filter[];
  /** Ids of the nodes that this call already tried. They are picked again only if no other node is left. */
  readonly tried: readonly string[];
  /** Weights of this call, beside the selector's own. @default {[]} */
  readonly weights?: readonly Weight[] | undefined;
  /** Strategy for this call, by name or as an object. @default {the selector's} */
  readonly strategy?: string | Strategy | undefined;
  /** `false`: ejected nodes are treated like others. @default {others are preferred to ejected nodes} */
  readonly ejection?: false | undefined;
  /**
   * Whether the caller can use a version: other versions are picked only if no such version is left. `undefined`: not known
   * yet. @default {the caller can use every version}
   */
  readonly fits?: ((service: ServiceRecord) => boolean | undefined) | undefined;
  /** Called with how the node was picked. @default {no decision record is made} */
  readonly explain?: ((decision: Decision) => void) | undefined;
  /** Whether `explain` may get the same object as an earlier call, because it changes nothing in it. @default {false} */
  readonly sharesDecision?: boolean | undefined;
}

/**
 * Excludes nodes.
 *
 * @example
 * ```ts
 * const local: Filter = { name: "local", keep: ({ node }) => node.address.startsWith("127."), cacheable: true };
 * ```
 */
export interface Filter {
  /** Name, for errors and the decision record of a pick. */
  readonly name: string;
  /** Whether the candidate may serve the call. */
  keep(candidate: Candidate, call: PickContext): boolean;
  /**
   * Whether the result depends only on the node, its record and the called endpoint. Then `keep` runs only when nodes
   * change, which is much cheaper for a service with many nodes. Reuse the filter object: results are stored per
   * object.
   *
   * @default {false: `keep` runs at each call}
   */
  readonly cacheable?: boolean;
}

/**
 * Chooses among candidates; never called with none.
 *
 * @example
 * ```ts
 * const first: Strategy = { name: "first", pick: (from) => from[0]! };
 * ```
 */
export interface Strategy {
  /** Name, as `--selector` takes it. */
  readonly name: string;
  /** Returns the candidate that serves the call. */
  pick(from: readonly Candidate[], call: PickContext): Candidate;
  /**
   * Whether it chooses from the client's subset of nodes, as muon's own strategies do. A strategy that sends a key to the same
   * node from every client needs all nodes.
   *
   * @default {false: it gets every node that may serve the call, sorted by version and id}
   */
  readonly subset?: boolean;
}

/**
 * Sets the share of calls that a node gets: with weights 3 and 1, the first node gets three of four calls.
 *
 * @example
 * ```ts
 * const near: Weight = { name: "near", of: ({ node }) => node.metadata.zone === "eu-1" ? 9 : 1, cacheable: true };
 * ```
 */
export interface Weight {
  /** Name, for the decision record of a pick. */
  readonly name: string;
  /** The node's weight; 0: it is picked only if no node weighs more. */
  of(candidate: Candidate, call: PickContext): number;
  /** As {@link Filter.cacheable}. @default {false: `of` runs for every node at each call} */
  readonly cacheable?: boolean;
}

/** How a node was picked, or why none was: which nodes were known, and what excluded each. */
export interface Decision {
  /** Service that was called. */
  readonly service: string;
  /** Endpoint that was called. */
  readonly endpoint: string;
  /** Name of the registry that lists the nodes. */
  readonly registry: string;
  /** Name of the strategy that chose. */
  readonly strategy: string;
  /** Id of the node that was picked; `undefined`: none. */
  readonly picked: string | undefined;
  /** How many nodes of the service were known. */
  readonly known: number;
  /** Up to 16 of these nodes, including the one that was picked. */
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly version: string;
    /**
     * Filter that excluded it; or `endpoint`, `schema`, `ejected`, `silent`, `unready`, `tried` or `weight`, where other nodes
     * were preferred; `subset`: this client calls other nodes; empty: it could have been picked.
     */
    readonly leftOutBy: string;
    /** For how much longer it is ejected because calls to it failed, in ms; absent if it is not. */
    readonly ejectedFor?: number;
    /** The names of its failing checks; absent if it is ready. */
    readonly unready?: string;
    /** Its weight, if it could have been picked; absent where there are no weights. */
    readonly weight?: number;
    /** Name of the weight that gives it 0, such as a route's; absent if none does. */
    readonly zeroBy?: string;
  }[];
  /** Up to 8 names of services in the registry, if no node of this service was known. */
  readonly services: readonly string[];
  /** How long the registry has been unreachable, in ms; 0: it is reachable. */
  readonly registryAway: number;
}
