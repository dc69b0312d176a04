/**
 * Collects what resources report, for `Debug.Resources`.
 *
 * @module
 */

import { textOf } from "../model/errors.ts";
import type { AnyResource, ResourceFact, ResourceReport } from "../model/resource.ts";
import type { Clock } from "../system/clock.ts";
import { isSecret, redact, REDACTED } from "../system/redact.ts";
import { CHECK_TIMEOUT } from "../server/ops.ts";
import { deadlineIn, until } from "../mesh/phases.ts";
import { reasonOf, type Resources } from "../mesh/resources.ts";

/** Limits of a response: resources, facts of each, and characters of a text. */
const MOST = { resources: 100, facts: 200, characters: 500 };

/**
 * Returns the state of the resources that a service lists, and of other open ones that have something to report. One that
 * fails or takes longer than `timeout` ms has a `problem`.
 */
export async function reportResources(
  resources: Resources,
  { listed, only = [""], clock, timeout = CHECK_TIMEOUT }: {
    readonly listed: readonly AnyResource[];
    /** The beginnings of the names that are wanted. Other resources are not asked. */
    readonly only?: readonly string[] | undefined;
    readonly clock: Clock;
    readonly timeout?: number | undefined;
  },
): Promise<readonly ResourceReport[]> {
  using deadline = deadlineIn(clock, timeout);
  const actual = listed.map((resource) => resources.actual(resource));
  const all = [...new Set([...actual, ...resources.opened.filter(({ report }) => report !== undefined)])]
    .filter(({ name }) => only.some((start) => name.startsWith(start)));
  const reports = await Promise.all(
    all.slice(0, MOST.resources).map(async (resource): Promise<ResourceReport> => {
      // A resource that is not ready may still know why: its address, for example.
      const [ready, facts] = await Promise.allSettled([
        until(deadline.signal, resources.check(resource)),
        until(deadline.signal, factsOf(resource, resources)),
      ]);
      const report = { name: resource.name, facts: facts.status === "fulfilled" ? facts.value : [] };
      const failed = [ready, facts].find((result) => result.status === "rejected");
      if (failed === undefined) return report;
      const late = deadline.signal.aborted && failed.reason === deadline.signal.reason;
      return {
        ...report,
        problem: late ? `no response within ${timeout} ms` : shown(reasonOf(failed.reason)),
      };
    }),
  );
  const more = all.length - reports.length;
  return more === 0 ? reports : [...reports, { name: `${more} more`, facts: [] }];
}

async function factsOf(resource: AnyResource, resources: Resources): Promise<readonly ResourceFact[]> {
  const all = await resource.report?.(await resources.use(resource)) ?? [];
  if (!Array.isArray(all)) throw new TypeError("report must return an array of { name, value }");
  const facts = all.slice(0, MOST.facts).map(({ name, value, note }) => ({
    name: shown(name),
    value: isSecret(textOf(name)) ? REDACTED : shown(value),
    ...(note === undefined ? {} : { note: shown(note) }),
  }));
  const more = all.length - facts.length;
  return more === 0 ? facts : [...facts, { name: "…", value: `${more} more` }];
}

function shown(value: unknown): string {
  const text = redact(textOf(value));
  return text.length <= MOST.characters ? text : `${text.slice(0, MOST.characters)}…`;
}
