/**
 * Findings about work that fails now: calls, requests to sites, and deliveries of events.
 *
 * @module
 */

import { processKey } from "../../os/nodes/places.ts";
import { type RecentTotals, SLOW_CALL, sumOfTotals } from "../../runtime/model/recent_counts.ts";
import { type Counted, recentOf } from "../dashboard/stats.ts";
import type { Finding, Survey } from "./findings.ts";
import type { NodeAnswer } from "./nodes.ts";
import { memberOf, methodsOf } from "./services.ts";

/** Share of failed or slow calls from which a method is reported. */
const FAILING = 0.01;
/** Fewer slow calls than this are not reported: the first call of a process often opens its connections. */
const LEAST_SLOW = 3;
/**
 * Share of refused calls from which a method is reported. Callers make mistakes all day, so a page that stays open
 * needs more of them than somebody who asks once.
 */
const REFUSED = { once: { share: 0.05, least: 1 }, watching: { share: 0.5, least: 10 } } as const;
/** Nodes are called bad if the others fail this many times less often, and would have failed so often at their rate. */
const CONTRAST = 5;

/** What one node has counted for one method or topic. */
interface Row extends RecentTotals {
  readonly answer: NodeAnswer<Counted>;
  /** The endpoint or the topic. */
  readonly name: string;
}

/** Returns the methods whose calls fail, time out, are refused or are slow. */
export function checkCalls(survey: Survey): readonly Finding[] {
  const { share, least } = survey.watching === undefined ? REFUSED.once : REFUSED.watching;
  return groupsOf(survey, "calls").flatMap((rows): Finding | [] => {
    const { name, answer: { record } } = rows[0]!;
    const { requests, refused, slow } = sumOfTotals(rows);
    const failure = failureIn(rows, { survey, noun: "calls" });
    const isRefusing = refused >= Math.max(least, share * requests);
    if (failure === undefined && !isRefusing && slow < Math.max(LEAST_SLOW, FAILING * requests)) return [];
    const method = methodsOf([record]).find((one) => one.name === name);
    const who = `${record.name} ${method === undefined ? name : memberOf(method)}`;
    const about = { kind: "failure", service: record.name, name } as const;
    if (failure !== undefined) return { ...failure, what: `${who}: ${failure.what}`, about };
    const [count, problem] = isRefusing
      ? [refused, "failed through mistakes of their callers"]
      : [slow, `took ${SLOW_CALL / 1_000} s or longer`];
    return {
      ok: "warn",
      what: `${who}: ${count} of ${requests} calls ${problem} in the last minute`,
      next: "muon trace",
      about: isRefusing ? about : { ...about, kind: "service" },
    };
  });
}

/** Returns the sites that fail outside of their methods, as in a middleware or in a route that renders a page. */
export function checkSites(survey: Survey): readonly Finding[] {
  const rows = survey.answers.flatMap((answer): Row | [] => {
    const site = answer.value?.site;
    if (site === undefined) return [];
    return { ...site.recent, requests: site.recent.requests + site.recentCalls, answer, name: "site" };
  });
  return [...Map.groupBy(rows, ({ answer }) => answer.record.name)].flatMap(([service, group]) => {
    const failure = failureIn(group, { survey, noun: "requests" });
    return failure === undefined ? [] : {
      ...failure,
      what: `the site of ${service}: ${failure.what}`,
      next: `muon logs ${service} --level error`,
      about: { kind: "service", service } as const,
    };
  });
}

/** Returns the subscriptions whose handler fails. */
export function checkDeliveries(survey: Survey): readonly Finding[] {
  return groupsOf(survey, "events").flatMap((rows): Finding | [] => {
    const { name, answer: { record } } = rows[0]!;
    const failure = failureIn(rows, { survey, noun: "deliveries" });
    return failure === undefined ? [] : {
      ...failure,
      what: `${record.name} on ${name}: ${failure.what}`,
      about: { kind: "failure", service: record.name, name },
    };
  });
}

/** Returns the services without a node, to which calls have failed. */
export function checkMissingServices({ registered, answers, watching }: Survey): readonly Finding[] {
  const known = new Set(registered.map(({ name }) => name));
  // The services of one process report the same calls.
  const processes = new Map(answers.map((answer) => [processKey(answer), answer]));
  const failedIn = (counted: Counted | undefined, missing: string): number =>
    (counted?.calls ?? []).reduce((sum, { service, errors }) => sum + (service === missing ? errors : 0), 0);
  const failing = [...processes.values()].flatMap(({ record, node, value }) =>
    (value?.calls ?? []).filter(({ service, errors }) =>
      errors > 0 && !known.has(service) &&
      failedIn(value, service) > failedIn(watching?.earlier.get(node.id), service)
    ).map(({ service, from = record.name }) => ({ service, from }))
  );
  return Array.from(Map.groupBy(failing, ({ service }) => service), ([service, rows]) => ({
    ok: "warn",
    isUrgent: true,
    what: `${service} has no node, and calls of ${
      [...new Set(rows.map(({ from }) => from))].join(", ")
    } to it have failed`,
    next: "start it, or compare the names: muon list",
    about: { kind: "service", service: rows[0]!.from },
  }));
}

/** Returns the rows of all nodes for each method or subscription, those with the most errors first. */
function groupsOf({ answers, watching }: Survey, kind: "calls" | "events"): readonly (readonly Row[])[] {
  const rows = answers.flatMap((answer): Row[] =>
    answer.value === undefined
      ? []
      : recentOf(answer.value, watching?.earlier.get(answer.node.id))[kind].map((row) => ({ ...row, answer }))
  );
  return [...Map.groupBy(rows, ({ answer, name }) => `${answer.record.name} ${name}`).values()]
    .map((group) => ({ group, errors: sumOfTotals(group).errors }))
    .sort((a, b) => b.errors - a.errors)
    .map(({ group }) => group);
}

/** Says how much of some work fails, and where, if only some nodes or versions fail. */
function failureIn(
  rows: readonly Row[],
  { survey, noun }: { readonly survey: Survey; readonly noun: string },
): Finding | undefined {
  const shareOf = ({ errors, requests }: RecentTotals): number => errors / Math.max(1, requests);
  const worst = Math.max(...rows.map(shareOf));
  if (worst < FAILING) return undefined;
  // A node of an earlier release reports only what it has counted since its start.
  const isRecent = survey.watching !== undefined ||
    rows.every(({ answer }) => answer.value!.recent !== undefined);
  const period = isRecent ? " in the last minute" : "";
  const text = ({ errors, requests, timeouts }: RecentTotals): string =>
    `${errors} of ${requests} ${noun} ${
      timeouts === errors ? "timed out" : timeouts > 0 ? `failed or timed out` : "failed"
    }${period}`;
  const bad = rows.filter((row) => shareOf(row) > worst / CONTRAST);
  const good = rows.filter((row) => !bad.includes(row));
  const [ofBad, ofGood, all] = [sumOfTotals(bad), sumOfTotals(good), sumOfTotals(rows)];
  const finding = { ok: "warn", isUrgent: true } as const;
  // Callers avoid a bad node, so its failures can be a tiny share of all calls.
  if (isRecent && ofGood.requests * shareOf(ofBad) >= CONTRAST) {
    return {
      ...finding,
      what: `${text(ofBad)} ${
        placeOfRows(bad, { good, survey })
      }, and ${ofGood.errors} of ${ofGood.requests} elsewhere`,
      next: `muon logs ${rows[0]!.answer.record.name} --level warn`,
    };
  }
  return shareOf(all) < FAILING ? undefined : { ...finding, what: text(all), next: "muon trace" };
}

/** Names the bad nodes, and their version if no good node has it. */
function placeOfRows(
  bad: readonly Row[],
  { good, survey }: { readonly good: readonly Row[]; readonly survey: Survey },
): string {
  const versions = new Set(bad.map(({ answer }) => answer.record.version));
  const nodes = [...new Set(bad.map(({ answer: { node } }) => `${survey.ids.get(node)} at ${node.address}`))];
  const onNodes = nodes.length === 1 ? `on the node ${nodes[0]}` : `on ${nodes.length} nodes`;
  if (!good.some(({ answer }) => versions.has(answer.record.version))) {
    return `in version ${[...versions].join(" and ")}, ${onNodes}`;
  }
  return nodes.length === 1 ? onNodes : `${onNodes}, such as ${nodes[0]}`;
}
