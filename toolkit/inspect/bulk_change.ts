/**
 * Applies an action to all runs of a workflow that match a filter. Tolerates nodes that start or stop in the meantime.
 *
 * @module
 */

import {
  type BulkAction,
  type BulkOutcome,
  MAX_CHANGED_RUNS,
  type OperatorAction,
  type OperatorRequest,
  type OperatorResponses,
  type RunCriteria,
  type SelectedRun,
} from "../../os/workflow/inspect/messages.ts";
import { EMPTY_BULK_OUTCOME, sumOfOutcomes } from "../../os/workflow/inspect/outcomes.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { type DeployedWorkflow, isUnreachable, WorkflowOperatorClient } from "./workflows.ts";

/** The pause before each retry of a request, in ms. Each retry uses the nodes that are registered at that time. */
const RETRY_DELAYS = [0, 500, 1_000, 2_000, 4_000, 8_000];

/** Options of {@link BulkChange}: the workflow, the action, and the filter for its runs. */
export interface BulkChangeOptions {
  readonly deployedWorkflow: DeployedWorkflow;
  readonly action: BulkAction;
  readonly criteria: RunCriteria;
  /** With `resume`: declares that the step which waits for an operator has not taken effect. Sent in each request. */
  readonly noEffect?: true | undefined;
  /** As {@link OperatorRequest.force}. */
  readonly force?: true | undefined;
  readonly signal: AbortSignal;
}

/** Applies one action, such as retry or cancel, to many runs of a workflow. */
export class BulkChange {
  readonly action: BulkAction;
  readonly noEffect: true | undefined;
  readonly force: true | undefined;
  readonly criteria: RunCriteria;
  readonly #line: CommandLine;
  readonly #nodes: WorkflowOperatorClient;
  readonly #signal: AbortSignal;
  #workflow: DeployedWorkflow;

  constructor(
    line: CommandLine,
    { deployedWorkflow, action, criteria, noEffect, force, signal }: BulkChangeOptions,
  ) {
    this.action = action;
    this.noEffect = noEffect;
    this.force = force;
    this.#line = line;
    this.#nodes = new WorkflowOperatorClient(line, signal);
    // Always send `olderThan` with `delete`. A node that cannot delete in bulk does not know this field and refuses the
    // request as too new, so another node gets it.
    this.criteria = action === "delete" ? { ...criteria, olderThan: criteria.olderThan ?? 0 } : criteria;
    this.#signal = signal;
    this.#workflow = deployedWorkflow;
  }

  /**
   * Returns all runs that match the filter. While the search continues, calls `onProgress` with the number found so
   * far.
   */
  async select(onProgress: (count: number) => void): Promise<readonly SelectedRun[]> {
    const runs: SelectedRun[] = [];
    let afterCursor: string | undefined;
    for (;;) {
      const page = await this.#requestWithRetries({
        ...this.criteria,
        action: "select",
        for: this.action,
        ...this.action === "cancel" && { force: this.force },
        after: afterCursor,
      });
      runs.push(...page.runs);
      if (page.next === undefined) return runs;
      afterCursor = page.next;
      onProgress(runs.length);
    }
  }

  /**
   * Applies the action to the selected runs that still match the filter. After each request, yields the outcome so far
   * and the number of runs left.
   */
  async *apply(selected: readonly SelectedRun[]): AsyncIterable<BulkOutcome & { readonly left: number }> {
    let outcome = EMPTY_BULK_OUTCOME;
    for (let offset = 0; offset < selected.length; offset += MAX_CHANGED_RUNS) {
      const runs = selected.slice(offset, offset + MAX_CHANGED_RUNS);
      const batchOutcome = await this.#requestWithRetries({
        ...this.criteria,
        action: this.action,
        noEffect: this.noEffect,
        force: this.force,
        runs,
      }) as unknown as BulkOutcome;
      outcome = sumOfOutcomes([outcome, batchOutcome]);
      yield { ...outcome, left: selected.length - offset - runs.length };
    }
  }

  async #requestWithRetries<A extends OperatorAction>(
    request: OperatorRequest<A>,
  ): Promise<OperatorResponses[A]> {
    const signal = this.#signal;
    for (let attempt = 0;; attempt++) {
      try {
        return await this.#nodes.sendRequest(this.#workflow, request);
      } catch (error) {
        if (attempt === RETRY_DELAYS.length || !isUnreachable(MuonError.from(error))) throw error;
      }
      if (attempt > 0) await sleep(this.#line.system.clock, RETRY_DELAYS[attempt]!, { signal });
      const { service, workflow } = this.#workflow;
      // Keep the old nodes if the lookup fails, because the service may briefly have no node during a deployment.
      this.#workflow = await (await this.#line.registry()).getService(service, { signal })
        .then((records) => this.#nodes.findWorkflow(records, workflow)).catch(() => this.#workflow);
    }
  }
}
