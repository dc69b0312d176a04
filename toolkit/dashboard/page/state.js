/**
 * The page's state, which is built by merging the updates from the server.
 *
 * @module
 */

import { commonPrefix } from "./format.js";

/** @import { Edge, NodeView, Point, ServiceView, Trace, Update } from "../internal/model.ts" */

/** The number of data points that are retained: one a second for two minutes. */
export const HISTORY_POINTS = 120;
const MAX_TRACES = 400;
const MAX_ENDED_NODES = 5;
/** The number of latest data points, one a second, over which the shown figures are averaged. */
const SUMMARY_POINTS = 20;

/**
 * @typedef {Required<Omit<Update, "points" | "traces" | "sample" | "letters" | "backlog">> & {
 *   sample: Update["sample"],
 *   letters: Update["letters"],
 *   backlog: Update["backlog"],
 *   traces: ReadonlyMap<string, Trace>,
 *   prefix: string,
 *   ended: readonly Ended[],
 * }} State
 * @typedef {{ id: string, service: string, version: string, time: number }} Ended A node that has left the registry,
 *   and when it left, in ms since the epoch.
 */

/** @type {State} */
const EMPTY_STATE = {
  time: 0,
  registry: { name: "", away: 0 },
  services: [],
  nodes: [],
  sample: null,
  history: [],
  edges: [],
  findings: [],
  isChecking: true,
  topics: [],
  letters: undefined,
  backlog: undefined,
  traces: new Map(),
  prefix: "",
  ended: [],
};

/**
 * Returns the state that results from applying an update.
 *
 * @param {State | undefined} previous
 * @param {Update} update
 * @returns {State}
 */
export function applyUpdate(previous = EMPTY_STATE, { points, traces = [], history, ...parts }) {
  // An update with `history` is complete, so drop the old traces. The server sends it after a restart, or
  // after a time without connected pages.
  const baseState = history === undefined ? previous : EMPTY_STATE;
  const mergedTraces = new Map(baseState.traces);
  for (const trace of traces) mergedTraces.set(trace.id, trace);
  for (const id of mergedTraces.keys()) {
    if (mergedTraces.size <= MAX_TRACES) break;
    mergedTraces.delete(id);
  }
  const state = {
    ...previous,
    ...parts,
    history: [...(history ?? baseState.history), ...(points === undefined ? [] : [points])].slice(
      -HISTORY_POINTS,
    ),
    traces: mergedTraces,
  };
  const endedNodeIds = new Set(previous.nodes.map(({ id }) => id)).difference(
    new Set(state.nodes.map(({ id }) => id)),
  );
  const endedNodes = previous.nodes.filter(({ id }) => endedNodeIds.has(id))
    .map(({ id, service, version }) => ({ id, service, version, time: state.time }));
  return {
    ...state,
    edges: withIdleEdges(state.edges, previous.edges),
    prefix: prefixOf(state.services),
    ended: [...endedNodes, ...previous.ended].slice(0, MAX_ENDED_NODES),
  };
}

/** @type {Point} */
const EMPTY_POINT = [0, 0, null, null];

/**
 * Returns the data points for a key, oldest first. The key is a service's name, `service endpoint`, or empty for all
 * services.
 *
 * @param {State} state
 * @param {string} key
 * @returns {readonly Point[]}
 */
export function pointsOf({ history }, key) {
  return history.map((points) => points[key] ?? EMPTY_POINT);
}

/**
 * Returns the data points of the event deliveries to a service, or to all services if the name is empty.
 *
 * @param {State} state
 * @param {string} service
 */
export function deliveriesOf(state, service) {
  return pointsOf(state, `${service} events`);
}

/**
 * Returns the data points of a service's calls and event deliveries added together. The latencies are those of the
 * calls alone.
 *
 * @param {State} state
 * @param {string} service
 * @returns {readonly Point[]}
 */
export function callsAndDeliveriesOf(state, service) {
  const deliveryPoints = deliveriesOf(state, service);
  return pointsOf(state, service).map(([rate, errors, p50, p99], at) => {
    const [deliveryRate, failureRate] = deliveryPoints[at];
    return [rate + deliveryRate, errors + failureRate, p50, p99];
  });
}

/**
 * Summarizes the latest data points: the mean call and error rates, the share of failures, and the latest latencies.
 *
 * @param {readonly Point[]} points
 */
export function summarizePoints(points) {
  const recentPoints = points.slice(-SUMMARY_POINTS);
  const meanOf = (/** @type {0 | 1} */ at) =>
    recentPoints.reduce((sum, point) => sum + point[at], 0) / Math.max(1, recentPoints.length);
  const [rate, errorRate] = [meanOf(0), meanOf(1)];
  const [, , p50 = null, p99 = null] = recentPoints.findLast((point) => point[3] !== null) ?? [];
  // Cap the share at 1. Errors can outnumber calls, because a call is counted when it arrives, and its error when it
  // ends.
  return { rate, errors: errorRate, share: rate > 0 ? Math.min(1, errorRate / rate) : 0, p50, p99 };
}

/**
 * Returns the current edges, plus earlier edges that have become idle, at rate 0. A map that changed every second could
 * not be read.
 *
 * @param {readonly Edge[]} edges
 * @param {readonly Edge[]} before
 */
function withIdleEdges(edges, before) {
  const key = (/** @type {Edge} */ { from, to, topic = "" }) => `${from}>${to}>${topic}`;
  const keys = new Set(edges.map(key));
  const idleEdges = before.filter((edge) => !keys.has(key(edge)));
  return idleEdges.length === 0
    ? edges
    : [...edges, ...idleEdges.map((edge) => ({ ...edge, rate: 0, errors: 0 }))];
}

/**
 * Returns the common prefix of the names of the user's services. The services of `muon os` are ignored, and keep their
 * full names.
 *
 * @param {readonly ServiceView[]} services
 */
function prefixOf(services) {
  return commonPrefix(services.map(({ name }) => name).filter((name) => !isOsService(name)));
}

/**
 * Whether a service belongs to `muon os`.
 *
 * @param {string} name
 */
export function isOsService(name) {
  return name.startsWith("muon.");
}

/**
 * The nodes of a service.
 *
 * @param {State} state
 * @param {string} service
 * @returns {readonly NodeView[]}
 */
export function nodesOf({ nodes }, service) {
  return nodes.filter((node) => node.service === service);
}

/**
 * Returns the name by which clients call a method: `place` for the endpoint `Orders.Place`.
 *
 * @param {State} state
 * @param {{ readonly service: string, readonly endpoint: string, readonly store?: true, readonly kind?: string }} call
 */
export function methodNameOf({ services }, { service, endpoint, store, kind }) {
  if (store || kind === "consumer" || kind === "producer") return endpoint;
  const methods = services.find(({ name }) => name === service)?.methods ?? [];
  return methods.find((method) => method.endpoint === endpoint)?.member ??
    endpoint.slice(endpoint.indexOf(".") + 1);
}

/**
 * Returns the retained traces, latest first.
 *
 * @param {State} state
 */
export function latestTraces({ traces }) {
  return [...traces.values()].sort((a, b) => b.spans[0].start - a.spans[0].start);
}

/**
 * Returns the common prefix of the services' names if `name` begins with it, and otherwise an empty string.
 *
 * @param {Pick<State, "prefix">} state
 * @param {string} name
 */
export function prefixIn({ prefix }, name) {
  return name.startsWith(prefix) ? prefix : "";
}

/**
 * Returns a name without the common prefix of the services' names. A name without that prefix, such as the store
 * `sqlite`, is returned unchanged.
 *
 * @param {Pick<State, "prefix">} state
 * @param {string} name
 */
export function withoutPrefix(state, name) {
  return name.slice(prefixIn(state, name).length);
}
