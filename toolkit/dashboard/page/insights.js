/**
 * What somebody who knows the system would point at.
 *
 * @module
 */

import { count, duration, percent } from "./format.js";
import { deliveriesOf, memberOf, pointsOf, summary, withoutPrefix } from "./state.js";

/** @import { SpanView, Trace } from "../model.ts" */
/** @import { State } from "./state.js" */

/** Share of failing calls from which a service is named. */
const FAILING = 0.01;
/** Time of the slowest 1 % from which a service is named, in ms. */
const SLOW = 1_000;

/**
 * @typedef {{ title: string, text: string, href: string, link: string, isBroken: boolean }} Insight
 */

/**
 * What is worth a look, the worst first.
 *
 * @param {State} state
 * @returns {readonly Insight[]}
 */
export function insightsOf(state) {
  const { services, nodes, letters, edges, registry } = state;
  const short = (/** @type {string} */ name) => withoutPrefix(state, name);
  const known = new Set(services.map(({ name }) => name));
  /** @type {Insight[]} */
  const found = [];
  const add = (/** @type {Omit<Insight, "isBroken">} */ what, isBroken = true) =>
    found.push({ ...what, isBroken });

  if (registry.error !== undefined || registry.away > 0) {
    const text = registry.error ??
      `The last known services are shown. It has been away for ${duration(registry.away)}`;
    add({
      title: `The ${registry.name} registry does not respond`,
      text,
      href: "#/services",
      link: "Show services",
    });
  }
  for (const { service, short: id, state: health, error = "", unready } of nodes) {
    const href = `#/services/${service}`;
    if (unready !== undefined) {
      add({ title: `${short(service)} ${id} is not ready`, text: unready, href, link: "Show its nodes" });
    }
    if (health !== "down") continue;
    add({ title: `${short(service)} ${id} does not respond`, text: error, href, link: "Show its nodes" });
  }
  for (const { name } of services) {
    const { share, p99 } = summary(pointsOf(state, name));
    if (share >= FAILING && !failsWithOthers(state, name)) {
      const last = lastFailure(state, name, { ofEvent: false });
      const victims = edges.filter(({ from, to, topic, errors }) =>
        to === name && from !== "" && topic === undefined && errors > 0
      ).map(({ from }) => short(from));
      const why = last === undefined
        ? ""
        : `${memberOf(state, last.span)}: ${last.span.detail ?? last.span.status}. `;
      add({
        title: `${short(name)} fails ${percent(share)} of its calls`,
        text: `${why}${victims.length === 0 ? "" : `This makes ${victims.join(" and ")} fail, too.`}`,
        href: last === undefined ? `#/services/${name}` : `#/calls/${last.trace.id}`,
        link: last === undefined ? "Show the service" : "Show the last failure",
      });
    } else if (p99 !== null && p99 >= SLOW && !waitsForOthers(state, { name, p99 })) {
      const text = `The slowest 1% of its calls take ${duration(p99)}.`;
      add(
        { title: `${short(name)} is slow`, text, href: `#/services/${name}`, link: "Show the service" },
        false,
      );
    }
  }
  for (const { name } of services) {
    const { share } = summary(deliveriesOf(state, name));
    if (share < FAILING) continue;
    const last = lastFailure(state, name, { ofEvent: true });
    add({
      title: `${short(name)} fails ${percent(share)} of its events`,
      text: last === undefined ? "" : `${last.span.endpoint}: ${last.span.detail ?? last.span.status}`,
      href: last === undefined ? "#/events" : `#/calls/${last.trace.id}`,
      link: last === undefined ? "Show events" : "Show the last failure",
    });
  }
  for (const { from, to, rate, topic } of edges) {
    if (topic !== undefined || known.has(to) || rate === 0) continue;
    const text = "No node of it is registered.";
    add({
      title: `${short(from)} calls ${short(to)}`,
      text,
      href: `#/services/${from}`,
      link: "Show the caller",
    });
  }
  if (letters !== null && letters !== undefined && letters.length > 0) {
    const [{ topic, reason }] = letters;
    const title = letters.length >= 100 ? "100 or more dead letters" : count(letters.length, "dead letter");
    add({ title, text: `${topic}: ${reason}`, href: "#/events", link: "Deliver again" });
  }
  for (const { name, versions, agrees } of services) {
    if (agrees) continue;
    add({
      title: `Versions of ${short(name)} differ`,
      text: `${versions.join(" and ")} take or return different values.`,
      href: `#/services/${name}`,
      link: "Compare them",
    }, false);
  }
  return found.sort((a, b) => Number(b.isBroken) - Number(a.isBroken));
}

/**
 * Whether a service fails mostly because what it calls fails.
 *
 * @param {State} state
 * @param {string} name
 */
export function failsWithOthers({ edges }, name) {
  const sum = (/** @type {"from" | "to"} */ side) =>
    edges.filter((edge) => edge[side] === name && edge.topic === undefined)
      .reduce((errors, edge) => errors + edge.errors, 0);
  return sum("from") > sum("to") / 2;
}

/**
 * Whether a service is slow because what it calls is slow or does not respond.
 *
 * @param {State} state
 * @param {{ readonly name: string, readonly p99: number }} service
 */
function waitsForOthers(state, { name, p99 }) {
  return state.edges.some(({ from, to, topic, rate }) => {
    if (from !== name || topic !== undefined || rate === 0) return false;
    const other = summary(pointsOf(state, to)).p99 ?? 0;
    return other >= p99 / 2 ||
      state.nodes.some(({ service, state: health }) => service === to && health === "down");
  });
}

/**
 * The latest call that failed in a service itself, not in what it called; or the latest event that it failed to handle.
 *
 * @param {State} state
 * @param {string} service
 * @param {{ ofEvent: boolean }} which
 * @returns {{ trace: Trace, span: SpanView } | undefined}
 */
function lastFailure({ traces }, service, { ofEvent }) {
  for (const trace of [...traces.values()].reverse()) {
    const span = ofEvent
      ? trace.spans.findLast((each) =>
        each.kind === "consumer" && each.service === service && each.status !== "ok"
      )
      : originOf(trace);
    if (span?.service === service && !span.isMistake) return { trace, span };
  }
  return undefined;
}

/**
 * Where the failure of a request began: the last span that failed without having called something that failed.
 *
 * @param {Trace} trace
 */
export function originOf({ spans }) {
  const failed = spans.filter(({ status }) => status !== "ok");
  const isCause = (/** @type {SpanView} */ span) =>
    span.kind === "client" || span.kind === "producer"
      ? !failed.some(({ kind, service, endpoint }) =>
        kind === "server" && service === span.service && endpoint === span.endpoint
      )
      : !failed.some((other) => other.kind === "client" && other.from === span.service);
  return failed.findLast(isCause);
}
