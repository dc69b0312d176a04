/**
 * What a parent sends to the endpoints `start`, `cancel` and `result` of a child in another service, and what they
 * respond. The parent uses these endpoints so that the guards of the child's workflow see each of its calls.
 *
 * @module
 */

import type { RunState } from "../flow.ts";
import type { RemoteParentRef } from "../store/run_record.ts";

/**
 * The metadata key that must accompany the field `parent` of a request. Sites and gateways remove all keys that begin
 * with `muon-`, so their callers cannot name a parent.
 */
export const PARENT_HEADER = "muon-parent";

/** The operations that a parent calls. */
export type ParentOperation = "start" | "cancel" | "result";

/** The request of a parent. */
export interface ParentRequest {
  /** The id of the child. */
  readonly id: string;
  /** With `start`: the input, not validated yet. */
  readonly input?: unknown;
  /** The parent, and its call. */
  readonly parent: RemoteParentRef & {
    /** With `start`: the parent only asks whether an earlier start has arrived. If none has, none may arrive later. */
    readonly isSettling?: boolean | undefined;
  };
}

/**
 * Why a call has no child, and can no longer get one. `taken`: another run has the id. `unstarted`: the parent has
 * settled the call before a start arrived. `lost`: the child has been deleted, or the store has lost it.
 */
export type ClosedCall = "taken" | "unstarted" | "lost";

/** The response to a parent. */
export type ChildReport = ChildState | { readonly closed: ClosedCall };

/** The response to a parent whose child exists. */
export interface ChildState {
  /** The call is not closed. */
  readonly closed?: undefined;
  /** The state of the child. */
  readonly state: RunState;
  /** The stored name of the child's workflow. */
  readonly workflow: string;
  /** The account that the child belongs to, if its workflow has `perAccount`. */
  readonly account?: string | undefined;
  /** When the child ended, on the clock of its service. */
  readonly ended?: number | undefined;
  /** From `result`: the output or the error as the journal has it, in base64, so that no codec changes it. */
  readonly value?: string | undefined;
  /** From `result`: why the child has failed. */
  readonly reason?: string | undefined;
  /** From `result`: whether the child has called an undo. */
  readonly hasUndone?: true | undefined;
}

/** The question of a child that has ended, sent to `Debug.Workflows` of its parent's service. */
export interface ChildNotice {
  /** The id under which the parent is stored. */
  readonly id: string;
  /** The tag of the parent's call. */
  readonly call: string;
  /** When the child ended. @default {the parent knows that, and the child only asks whether it may be deleted} */
  readonly ended?: number | undefined;
}

/** The response to a {@link ChildNotice}. */
export interface NoticeResponse {
  /** Whether the parent has yet to record the child's result. */
  readonly isAwaited: boolean;
}
