/**
 * Changes all runs of a workflow that fit a filter, while nodes come and go.
 *
 * @module
 */

import {
  type Action,
  type BulkAction,
  type BulkOutcome,
  MOST_CHANGED,
  type OperatorRequest,
  type Responses,
  type RunCriteria,
  type SelectedRun,
} from "../../os/workflow/inspect/messages.ts";
import { NO_OUTCOME, sumOfOutcomes } from "../../os/workflow/inspect/outcomes.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { isUnreachable, type KnownWorkflow, WorkflowNodes } from "./workflows.ts";

/** The pauses before a request is repeated with the nodes that are registered then, in ms. */
const PAUSES = [0, 500, 1_000, 2_000, 4_000, 8_000];

/** What to change. */
export interface BulkChangeOptions {
  readonly known: KnownWorkflow;
  readonly action: BulkAction;
  readonly criteria: RunCriteria;
  /** As the field of a request. */
  readonly noEffect?: true | undefined;
  readonly signal: AbortSignal;
}

/** One action on many runs. */
export class BulkChange {
  readonly action: BulkAction;
  readonly noEffect: true | undefined;
  readonly #line: CommandLine;
  readonly #nodes: WorkflowNodes;
  readonly #criteria: RunCriteria;
  readonly #signal: AbortSignal;
  #known: KnownWorkflow;

  constructor(line: CommandLine, { known, action, criteria, noEffect, signal }: BulkChangeOptions) {
    this.action = action;
    this.noEffect = noEffect;
    this.#line = line;
    this.#nodes = new WorkflowNodes(line, signal);
    // By this field, a node that cannot delete many runs refuses the request as too new, and another node gets it.
    this.#criteria = action === "delete" ? { ...criteria, olderThan: criteria.olderThan ?? 0 } : criteria;
    this.#signal = signal;
    this.#known = known;
  }

  /** Returns all runs that fit. It calls back with their number so far, as long as the search goes on. */
  async select(found: (count: number) => void): Promise<readonly SelectedRun[]> {
    const runs: SelectedRun[] = [];
    let after: string | undefined;
    for (;;) {
      const page = await this.#ask({ ...this.#criteria, action: "select", for: this.action, after });
      runs.push(...page.runs);
      if (page.next === undefined) return runs;
      after = page.next;
      found(runs.length);
    }
  }

  /** Changes the runs that still fit. After each request, it yields the outcome so far, and how many runs are left. */
  async *apply(selected: readonly SelectedRun[]): AsyncIterable<BulkOutcome & { readonly left: number }> {
    let outcome = NO_OUTCOME;
    for (let at = 0; at < selected.length; at += MOST_CHANGED) {
      const runs = selected.slice(at, at + MOST_CHANGED);
      const part = await this.#ask({
        ...this.#criteria,
        action: this.action,
        noEffect: this.noEffect,
        runs,
      }) as unknown as BulkOutcome;
      outcome = sumOfOutcomes([outcome, part]);
      yield { ...outcome, left: selected.length - at - runs.length };
    }
  }

  async #ask<A extends Action>(request: OperatorRequest<A>): Promise<Responses[A]> {
    const signal = this.#signal;
    for (let attempt = 0;; attempt++) {
      try {
        return await this.#nodes.ask(this.#known, request);
      } catch (error) {
        if (attempt === PAUSES.length || !isUnreachable(MuonError.from(error))) throw error;
      }
      if (attempt > 0) await sleep(this.#line.system.clock, PAUSES[attempt]!, { signal });
      const { service, workflow } = this.#known;
      // During a deploy, the service may have no node for a moment.
      this.#known = await (await this.#line.registry()).getService(service, { signal })
        .then((records) => this.#nodes.named(records, workflow)).catch(() => this.#known);
    }
  }
}
