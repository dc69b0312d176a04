/**
 * Runs the checks of `muon doctor` while a page is open, each as often as its cost allows.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";
import { redactedError } from "../../web/gateway/outside_error.ts";
import { type Check, CHECKS } from "../cli/checks.ts";
import type { Finding, Survey, Watching } from "../cli/findings.ts";
import type { Counted } from "./stats.ts";

/** A check that asks runs every so many ms at most, and for at most this share of the time. */
const ASKING = { every: 5_000, share: 0.05 } as const;
/** How often the counts of the nodes are kept, in ms. Differences to the older of two copies span up to a minute. */
const KEEP_COUNTS = 30_000;

/** The last result of a check. */
interface Result {
  findings: readonly Finding[];
  /** When the check may run again, in ms on the steady clock. */
  due: number;
  /** The nodes that were registered when it last ran. */
  deployment?: string;
}

/** The current findings. A slow check delays neither the other checks nor the pages. */
export class LiveFindings {
  readonly #clock: Clock;
  readonly #results = new Map<Check, Result>(CHECKS.map((check) => [check, { findings: [], due: 0 }]));
  #counts = { older: new Map<string, Counted>(), newer: new Map<string, Counted>(), until: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** What each node had counted up to a minute ago, by the node's id. */
  get earlier(): ReadonlyMap<string, Counted> {
    return this.#counts.older;
  }

  /** Starts the checks that are due, and returns the latest findings that are not well. */
  look(seen: Omit<Survey, "watching">, read: Omit<Watching, "earlier">): readonly Finding[] {
    this.#keepCounts(seen);
    const survey: Survey = { ...seen, watching: { ...read, earlier: this.earlier } };
    const deployment = survey.registered.flatMap(({ nodes }) => nodes.map(({ id }) => id)).join(" ");
    // Asked about one resource, a node of an earlier release would run the checks of all its resources.
    const current = new Set(
      seen.answers.flatMap(({ node, value }) => value?.recent === undefined ? [] : [node]),
    );
    const ofCurrent = { ...survey, records: seen.records.filter(({ nodes }) => current.has(nodes[0]!)) };
    for (const [check, result] of this.#results) {
      if (result.due > this.#clock.now() || (check.cost === "deployed" && result.deployment === deployment)) {
        continue;
      }
      result.deployment = deployment;
      void this.#run(check, { result, survey: check.cost === "deployed" ? ofCurrent : survey });
    }
    return [...this.#results.values()].flatMap(({ findings }) => findings).filter(({ ok }) => ok !== true);
  }

  async #run(
    { find, cost }: Check,
    { result, survey }: { readonly result: Result; readonly survey: Survey },
  ): Promise<void> {
    const began = this.#clock.now();
    result.due = Infinity;
    try {
      const found = find(survey);
      // The findings of a free check are part of this look.
      result.findings = found instanceof Promise ? await found : found;
    } catch (error) {
      result.findings = [{
        ok: "warn",
        what: `a check failed: ${redactedError(error).detail}`,
        next: "muon doctor",
      }];
      delete result.deployment;
    }
    const now = this.#clock.now();
    result.due = cost === "free" ? 0 : now + Math.max(ASKING.every, (now - began) / ASKING.share);
  }

  #keepCounts({ answers }: Pick<Survey, "answers">): void {
    const now = this.#clock.now();
    if (this.#counts.until <= now) {
      this.#counts = { older: this.#counts.newer, newer: new Map(), until: now + KEEP_COUNTS };
    }
    for (const kept of [this.#counts.older, this.#counts.newer]) {
      for (const { node, value } of answers) {
        if (value !== undefined && !kept.has(node.id)) kept.set(node.id, value);
      }
    }
  }
}
