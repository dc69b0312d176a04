/**
 * Prepares the findings of the checks of `muon doctor`, which the server runs, for display: sorts them, and adds their
 * causes and links.
 *
 * @module
 */

import { linkTo } from "./address.js";
import { formatAge } from "./format.js";
import { workflowLinkOf } from "./run.js";

/** @import { Finding, SpanView, Trace } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/**
 * @typedef {{ title: string, cause?: string, next?: string, href?: string, link?: string, isBroken: boolean }} Insight
 */

/**
 * Returns the findings to show, the most serious first. A service that fails because of other services comes after
 * those services.
 *
 * @param {State} state
 * @returns {readonly Insight[]}
 */
export function insightsOf(state) {
  const seenKeys = new Set();
  // A service that others still call has a finding. One that nobody misses may have been stopped on purpose.
  const unmissedServices = state.services.filter(({ name, isGone }) =>
    isGone && !state.findings.some(({ about }) => about?.kind === "absence" && about.service === name)
  ).map(({ name }) => ({
    rank: 3.5,
    insight: {
      title: `${name} has no node`,
      next: "Start it again. If you have retired it, it leaves this page ten minutes after its last call.",
      isBroken: true,
      ...linkOf(state, { kind: "absence", service: name }),
    },
  }));
  const findings = state.findings.map((finding) => {
    const { ok, what, next, isUrgent = false, cause, about } = finding;
    const isBroken = ok === false || isUrgent;
    const isCausedByOthers = about?.kind === "failure" &&
      failsBecauseOfDependencies(state, about.service ?? "");
    // Rank a service's further findings of the same kind lower, so that its many methods do not push another incident
    // off the screen.
    const key = `${isBroken} ${about?.kind ?? what} ${about?.service}`;
    const rank = (isBroken ? 0 : 4) + (seenKeys.has(key) ? 2 : 0) + Number(isCausedByOthers);
    seenKeys.add(key);
    return { rank, insight: { title: what, cause, next, isBroken, ...linkOf(state, about) } };
  });
  return [...findings, ...unmissedServices].sort((a, b) => a.rank - b.rank).map(({ insight }) => insight);
}

/**
 * Returns the link to the page with more details about a finding. For a failure, the link leads to the last failed
 * call, whose error is given as the cause. If the page does not have that call, the link searches the nodes.
 *
 * @param {State} state
 * @param {Finding["about"]} about
 * @returns {Partial<Insight>}
 */
function linkOf(state, about) {
  if (about === undefined) return {};
  const { kind, service = "", name } = about;
  if (kind === "events") return { href: "#/events", link: "Show events" };
  if (kind === "workflow") return { href: workflowLinkOf(service, name), link: "Show its runs" };
  if (kind === "absence") {
    const { leftAt } = state.services.find((each) => each.name === service) ?? {};
    return leftAt === undefined
      ? { href: linkTo(["calls"], { service, show: "failed" }), link: "Show the failed calls" }
      : {
        cause: `Its last node left ${formatAge((state.time - leftAt) / 1_000)} ago.`,
        href: linkTo(["logs"], { service }),
        link: "Show its log",
      };
  }
  if (kind !== "failure") return { href: `#/services/${service}`, link: "Show the service" };
  // A finding about a job has the name of its method instead of the endpoint.
  const endpoint = state.services.find((each) => each.name === service)?.methods
    .find(({ member }) => member === name)?.endpoint ?? name;
  const latestFailure = lastFailure(state, { ...about, name: endpoint });
  if (latestFailure === undefined) {
    return { href: linkTo(["calls"], { service, endpoint, show: "failed" }), link: "Show the failed calls" };
  }
  const { trace, span } = latestFailure;
  return { href: `#/calls/${trace.id}`, link: "Show the last failure", cause: span.detail ?? span.status };
}

/**
 * Whether a service fails mostly because the services that it calls fail.
 *
 * @param {State} state
 * @param {string} name
 */
export function failsBecauseOfDependencies({ edges }, name) {
  const sumForSide = (/** @type {"from" | "to"} */ side) =>
    edges.filter((edge) => edge[side] === name && edge.topic === undefined)
      .reduce((errors, edge) => errors + edge.errors, 0);
  return sumForSide("from") > sumForSide("to") / 2;
}

/**
 * Returns the latest failure of a method, a job or a subscription. A failure that is the caller's mistake is returned
 * only if there is no other failure.
 *
 * @param {State} state
 * @param {NonNullable<Finding["about"]>} about
 * @returns {{ trace: Trace, span: SpanView } | undefined}
 */
function lastFailure({ traces }, { service, name }) {
  const failures = [...traces.values()].flatMap((trace) =>
    trace.spans.filter((span) =>
      (span.kind === "server" || span.kind === "consumer") && span.service === service &&
      span.endpoint === name &&
      span.status !== "ok"
    ).map((span) => ({ trace, span }))
  ).sort((a, b) => a.span.start - b.span.start);
  return failures.findLast(({ span }) => !span.isMistake) ?? failures.at(-1);
}

/**
 * Returns the span in which a request's failure began: the last span that failed without having called something that
 * failed.
 *
 * @param {Trace} trace
 */
export function failureOriginOf({ spans }) {
  const failedSpans = spans.filter(({ status }) => status !== "ok");
  const isCause = (/** @type {SpanView} */ span) =>
    span.kind === "client" || span.kind === "producer"
      ? !failedSpans.some(({ kind, service, endpoint }) =>
        kind === "server" && service === span.service && endpoint === span.endpoint
      )
      : !failedSpans.some((other) => other.kind === "client" && other.from === span.service);
  return failedSpans.findLast(isCause);
}
