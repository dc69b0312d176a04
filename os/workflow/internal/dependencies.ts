/**
 * The dependencies that the components of a workflow's engine share.
 *
 * @module
 */

import type { WorkflowCode } from "../../../runtime/server/workflows.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { ParentNotifier } from "../remote/parent_notifier.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import type { ClaimOwners } from "../run/claim_owners.ts";
import type { RunEndNotifier } from "../run/run_end_notifier.ts";
import { isResultAwaitedByParent } from "../store/notices.ts";
import type { PauseFlag } from "../store/pause_flag.ts";
import type { RunLimiters } from "../store/run_limiters.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import type { RunStore, WorkflowStoreCall } from "../store/run_store.ts";

/** The dependencies of the code that runs one workflow on one node. */
export interface EngineDependencies {
  /** The workflow's names and settings. */
  readonly workflow: NamedWorkflow;
  /** The workflow's runs in the store. */
  readonly runs: RunStore;
  /** Enforces the workflow's option `limit` for each key. */
  readonly limiters: RunLimiters;
  /** Whether an operator has paused the workflow. */
  readonly pause: PauseFlag;
  /** Counts the runs that end on this node, and notifies the callers that wait for them. */
  readonly endNotifier: RunEndNotifier;
  /** Creates the owner ids for this node's claims, and notifies the nodes that own other runs. */
  readonly owners: ClaimOwners;
  /** Notifies the parents in other services when their children end. */
  readonly parents: ParentNotifier;
  /** Clock, random numbers and platform. */
  readonly system: System;
  /** A logger that adds the service and the workflow to each line. */
  readonly log: Logger;
  /** Returns another workflow of the same service by its stored name or its method's name, if this code defines it. */
  readonly findSibling: (member: string) => SiblingEngine | undefined;
  /**
   * Resolves at the end of the current tick of the event loop, after all microtasks. Virtual time does not advance
   * until then.
   */
  readonly nextTurn: () => Promise<void>;
}

/** The engine of another workflow of the same service, as far as a parent and its child need it. */
export interface SiblingEngine {
  /** The dependencies of that engine. */
  readonly dependencies: EngineDependencies;
  /**
   * The worker of that engine. It is notified of the changes that another workflow commits, so that a run need not wait
   * for the next poll.
   */
  readonly worker: {
    readonly code: WorkflowCode | undefined;
    expectDueRun(time?: number): void;
    onRunChanged(id: string): void;
  };
  /** Cancels a child. */
  readonly operations: {
    cancel(run: { readonly id: string; readonly byParent: true }, call: WorkflowStoreCall): Promise<void>;
  };
}

/**
 * Wakes the parent of a run that has just ended, if it has one. A parent in this service has its notice already, so only
 * this node's worker is told.
 */
export function wakeParent(
  { findSibling, parents }: EngineDependencies,
  run: Omit<StoredRunRecord, "revision">,
): void {
  const { parent, remoteParent } = run.runRecord;
  if (parent !== undefined) findSibling(parent.workflow)?.worker.onRunChanged(parent.id);
  if (remoteParent !== undefined) parents.notifySoon(run);
}

/** Whether the parent of an ended run, in any service, may still need the run's result. */
export function isResultAwaited(
  { runs, parents }: EngineDependencies,
  runRecord: RunRecord,
): Promise<boolean> {
  return runRecord.remoteParent === undefined
    ? isResultAwaitedByParent(runs, runRecord)
    : parents.isResultAwaited(runRecord);
}

/**
 * Returns the effective `onFault` of a run. A child without the option inherits it from its parent; otherwise a fault
 * in the child would fail a parent that should be blocked.
 */
export function onFaultOf(dependencies: EngineDependencies, { parent }: RunRecord): "block" | "fail" {
  return dependencies.workflow.settings.onFault ?? parent?.onFault ?? "block";
}

/**
 * Whether only a deliberate error may fail a run and start its undos. Any other error then blocks the run. A stored run
 * of format 1 or 2 fails with each `MuonError`, because its journal may hold an error that has already begun its undos.
 */
export function requiresDeliberateErrors(dependencies: EngineDependencies, runRecord: RunRecord): boolean {
  return runRecord.format === 3 && onFaultOf(dependencies, runRecord) === "block";
}
