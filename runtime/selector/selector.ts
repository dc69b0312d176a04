/**
 * Selector: picks the node for each call.
 *
 * @module
 */

import type { Candidate, Decision, PickContext } from "../base/model/selection.ts";
import type { MuonError } from "../base/model/errors.ts";

export type { Candidate, Decision, Filter, PickContext, Strategy, Weight } from "../base/model/selection.ts";

/** How a call to a picked node ended. */
export interface Outcome {
  /** The error of a failed call. */
  readonly error?: MuonError | undefined;
  /** How long the call took, in ms. */
  readonly duration: number;
  /** When it ended, in ms on the steady clock. @default {now} */
  readonly at?: number;
  /** Whether the node of a failed call had announced its stop on the connection. @default {false} */
  readonly stops?: boolean;
}

/** A node that was picked for a call. */
export interface Pick {
  /** The node. */
  readonly candidate: Candidate;
  /** Call this once, when the call has ended. */
  done(outcome: Outcome): void;
  /**
   * Lets calls prefer other nodes for as long as `isSilent` returns `true`. The selector asks that function about twice
   * a second while the service is called. Returns `false` if another pick would do no better, as this one knew of the silence.
   *
   * @default {no node is avoided}
   */
  avoid?(isSilent: () => boolean): boolean;
  /** Whether the registry no longer lists the node. @default {false} */
  readonly isRemoved?: boolean;
}

/** Picks nodes for calls, from those that a registry lists. */
export interface Selector extends AsyncDisposable {
  /** Name of its strategy. */
  readonly name: string;
  /** For how long the registry has been unreachable, in ms: known nodes may be out of date. 0: it is reachable. */
  readonly away: number;
  /** Resolves when the service's nodes are known. Returns `undefined` if they are, so that most calls wait for nothing. */
  ready(service: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<void> | undefined;
  /**
   * Picks a node, synchronously.
   *
   * @throws {MuonError} `unavailable`, if no node is known or passes the filters: the error lists the known nodes, and which
   * filter excluded each.
   */
  pick(call: PickContext): Pick;
  /**
   * Returns how a node would be picked now, without picking one: `picked` is `undefined`, and nodes with an empty `leftOutBy`
   * may be picked.
   */
  explain(call: PickContext): Decision;
  /** Whether there is a node for the call that is not in its `tried`. */
  untried(call: PickContext): boolean;
  /**
   * Reads the nodes of a service from the registry again, as its watch may lag behind. Resolves when that is done or takes
   * too long; never rejects.
   */
  refresh(service: string): Promise<void>;
  /** How often nodes were ejected because calls to them failed, by service. @default {not counted} */
  readonly ejections?: ReadonlyMap<string, number>;
  /** All known nodes of a service. */
  candidates(service: string): readonly Candidate[];
}
