/**
 * Runs the checks of `muon doctor` while a page is open, each as often as its cost allows.
 *
 * @module
 */

import type { Clock } from "../../../plugin.ts";
import { redactedError } from "../../../runtime/base/model/outside_error.ts";
import { type Check, CHECKS } from "../../cli/checks.ts";
import type { DashboardState, Finding, MeshSnapshot } from "../../cli/findings.ts";
import type { NodeStatistics } from "../stats.ts";

/**
 * Limits on a check that queries nodes or stores. It runs at most once in `every` ms, and for at most the fraction
 * `share` of the time.
 */
const QUERY_CHECK_LIMITS = { every: 5_000, share: 0.05 } as const;
/**
 * How often the snapshots of the nodes' counters are rotated, in ms. Two snapshots are retained, so the older one is up
 * to a minute old.
 */
const COUNTER_SNAPSHOT_INTERVAL = 30_000;

/** The last result of a check. */
interface CheckState {
  /** @default {the check has not finished yet} */
  findings?: readonly Finding[];
  /** When the check may run again, in ms on the monotonic clock. */
  nextRunAt: number;
  /** The ids of the nodes that were registered when the check last ran. */
  deployment?: string;
}

/**
 * Holds the latest findings of the checks of `muon doctor`, and reruns the checks. A slow check delays neither the
 * other checks nor the pages.
 */
export class LiveFindings {
  readonly #clock: Clock;
  readonly #checkStates = new Map<Check, CheckState>(
    CHECKS.map((check) => [check, { nextRunAt: 0 }]),
  );
  #counterSnapshots = {
    older: new Map<string, NodeStatistics>(),
    newer: new Map<string, NodeStatistics>(),
    until: 0,
  };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The counters of each node as they were up to a minute ago, by node id. */
  get earlierStatsByNode(): ReadonlyMap<string, NodeStatistics> {
    return this.#counterSnapshots.older;
  }

  /** Whether a check has no result yet, so that an empty list of findings does not mean that all is well. */
  get isChecking(): boolean {
    return this.#checkStates.values().some(({ findings }) => findings === undefined);
  }

  /** Starts the checks that are due, and returns the latest findings that report a problem. */
  refresh(
    polled: Omit<MeshSnapshot, "watching">,
    eventReadings: Omit<DashboardState, "earlier">,
  ): readonly Finding[] {
    this.#snapshotCounters(polled);
    const snapshot: MeshSnapshot = {
      ...polled,
      watching: { ...eventReadings, earlier: this.earlierStatsByNode },
    };
    const deploymentKey = snapshot.registeredRecords.flatMap(({ nodes }) => nodes.map(({ id }) => id)).join(
      " ",
    );
    // Run the checks of cost `deployed` only on the nodes of muon that have responded. No other node reports `recent`.
    const muonNodes = new Set(
      polled.answers.flatMap(({ node, value }) => value?.recent === undefined ? [] : [node]),
    );
    const muonSnapshot = {
      ...snapshot,
      records: polled.records.filter(({ nodes }) => muonNodes.has(nodes[0]!)),
    };
    for (const [check, result] of this.#checkStates) {
      if (
        result.nextRunAt > this.#clock.now() ||
        (check.cost === "deployed" && result.deployment === deploymentKey)
      ) {
        continue;
      }
      result.deployment = deploymentKey;
      void this.#run(check, { result, survey: check.cost === "deployed" ? muonSnapshot : snapshot });
    }
    return [...this.#checkStates.values()].flatMap(({ findings = [] }) => findings).filter(({ ok }) =>
      ok !== true
    );
  }

  async #run(
    { findProblems, cost }: Check,
    { result, survey: snapshot }: { readonly result: CheckState; readonly survey: MeshSnapshot },
  ): Promise<void> {
    const startedAt = this.#clock.now();
    result.nextRunAt = Infinity;
    try {
      const findings = findProblems(snapshot);
      // Do not await a synchronous result, so that the findings of a `free` check are included in the current poll.
      result.findings = findings instanceof Promise ? await findings : findings;
    } catch (error) {
      result.findings = [{
        ok: "warn",
        what: `a check failed: ${redactedError(error).detail}`,
        next: "muon doctor",
      }];
      delete result.deployment;
    }
    const now = this.#clock.now();
    result.nextRunAt = cost === "free"
      ? 0
      : now + Math.max(QUERY_CHECK_LIMITS.every, (now - startedAt) / QUERY_CHECK_LIMITS.share);
  }

  #snapshotCounters({ answers }: Pick<MeshSnapshot, "answers">): void {
    const now = this.#clock.now();
    if (this.#counterSnapshots.until <= now) {
      this.#counterSnapshots = {
        older: this.#counterSnapshots.newer,
        newer: new Map(),
        until: now + COUNTER_SNAPSHOT_INTERVAL,
      };
    }
    for (const counters of [this.#counterSnapshots.older, this.#counterSnapshots.newer]) {
      for (const { node, value } of answers) {
        if (value !== undefined && !counters.has(node.id)) counters.set(node.id, value);
      }
    }
  }
}
