/**
 * What the parts of a workflow's engine share.
 *
 * @module
 */

import { applies, type HasEdition } from "../../runtime/model/edition.ts";
import type { WorkflowMethod } from "../../runtime/model/workflow.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import type { NamedWorkflow } from "./replay/replay.ts";
import type { ClaimOwners } from "./run/claim_owners.ts";
import type { Endings } from "./run/endings.ts";
import type { Gates } from "./store/gates.ts";
import type { Head } from "./store/head.ts";
import type { Patience, RunStore } from "./store/run_store.ts";

/** One workflow on one node. */
export interface EngineParts extends HasEdition {
  /** Its names and settings. */
  readonly workflow: NamedWorkflow;
  /** Its entries in the store. */
  readonly runs: RunStore;
  /** Its limit by key. */
  readonly gates: Gates;
  /** The ends of its runs on this node. */
  readonly endings: Endings;
  /** Names this node in its claims, and reaches the owners of other claims. */
  readonly owners: ClaimOwners;
  /** Clock, random numbers and platform. */
  readonly system: System;
  /** Adds the service and the workflow to each line. */
  readonly log: Logger;
  /** Returns a workflow of the same service by its stored name or its method, if this code has it. */
  readonly findSibling: (member: string) => Sibling | undefined;
  /** Resolves after all microtasks. Virtual time stands still until then. */
  readonly nextTurn: () => Promise<void>;
}

/** What a parent and its child need of each other's engines. */
export interface Sibling {
  /** What all parts of that engine share. */
  readonly parts: EngineParts;
  /** Receives the changes that another workflow commits, so that a run need not wait for the next poll. */
  readonly worker: {
    readonly method: WorkflowMethod | undefined;
    expect(time?: number): void;
    noteChangeOf(id: string): void;
  };
  /** Cancels a child. */
  readonly operations: {
    cancel(run: { readonly id: string; readonly byParent: true }, call: Patience): Promise<void>;
  };
}

/** Lets this node look at the parent of a run that it has ended, if the run has one. */
export function wakeParent({ findSibling }: EngineParts, { parent }: Head): void {
  if (parent !== undefined) findSibling(parent.workflow)?.worker.noteChangeOf(parent.id);
}

/** Returns the option `onFault` of a run. A child without the option would otherwise fail a parent that has it. */
export function onFaultOf(
  parts: EngineParts,
  { parent, format }: Head,
): "block" | "fail" | undefined {
  return parts.workflow.settings.onFault ?? parent?.onFault ??
    (format === 3 || applies("blockOnFault", parts) ? "block" : undefined);
}

/** Whether only a deliberate error may undo a run. */
export function judgesErrors(parts: EngineParts, head: Head): boolean {
  return head.format === 3 && onFaultOf(parts, head) === "block";
}

/** Whether a run that begins or restarts gets format 3. A child gets it from its parent, and a restart from its run. */
export function getsFormat3(parts: EngineParts, origin?: Head): boolean {
  return origin?.format === 3 || applies("deliberateErrors", parts);
}
