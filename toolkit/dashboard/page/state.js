/**
 * What the page knows: updates of the server, put together.
 *
 * @module
 */

import { commonPrefix } from "./format.js";

/** @import { Edge, Line, NodeView, Point, ServiceView, Trace, Update } from "../model.ts" */

/** Points that are kept: two minutes. */
export const KEPT = 120;
const TRACES = 400;
const LINES = 1_000;
const ENDED = 5;
/** Points, one a second, over which numbers are taken. */
const LATEST = 20;

/**
 * @typedef {Required<Omit<Update, "points" | "traces" | "lines" | "sample" | "letters">> & {
 *   sample: Update["sample"],
 *   letters: Update["letters"],
 *   traces: ReadonlyMap<string, Trace>,
 *   lines: readonly Line[],
 *   prefix: string,
 *   ended: readonly Ended[],
 * }} State
 * @typedef {{ id: string, service: string, version: string, time: number }} Ended A node that left, and when, in ms.
 */

/** @type {State} */
const EMPTY = {
  time: 0,
  registry: { name: "", away: 0 },
  services: [],
  nodes: [],
  sample: null,
  history: [],
  edges: [],
  findings: [],
  topics: [],
  letters: [],
  backlog: { queues: [], scheduled: [], outboxes: [] },
  traces: new Map(),
  lines: [],
  prefix: "",
  ended: [],
};

/**
 * Adds an update to what is known.
 *
 * @param {State | undefined} known
 * @param {Update} update
 * @returns {State}
 */
export function merge(known = EMPTY, { points, traces = [], lines = [], history, ...parts }) {
  // A server that was started again, or was not asked for a while, has sent all that it has.
  const before = history === undefined ? known : EMPTY;
  const latest = new Map(before.traces);
  for (const trace of traces) latest.set(trace.id, trace);
  for (const id of latest.keys()) {
    if (latest.size <= TRACES) break;
    latest.delete(id);
  }
  const state = {
    ...known,
    ...parts,
    history: [...(history ?? before.history), ...(points === undefined ? [] : [points])].slice(-KEPT),
    traces: latest,
    lines: [...before.lines, ...lines].slice(-LINES),
  };
  const left = new Set(known.nodes.map(({ id }) => id)).difference(new Set(state.nodes.map(({ id }) => id)));
  const ended = known.nodes.filter(({ id }) => left.has(id))
    .map(({ id, service, version }) => ({ id, service, version, time: state.time }));
  return {
    ...state,
    edges: withQuiet(state, known.edges),
    prefix: prefixOf(state.services),
    ended: [...ended, ...known.ended].slice(0, ENDED),
  };
}

/**
 * Connects to the server, and connects again when it is gone.
 *
 * @param {(update: Update) => void} onUpdate
 * @param {(isLive: boolean) => void} onLive Called when the connection is there, and when it is lost.
 * @returns {() => void} Ends it.
 */
export function connect(onUpdate, onLive) {
  const source = new EventSource("-/live");
  source.onmessage = ({ data }) => {
    onLive(true);
    onUpdate(JSON.parse(data));
  };
  source.onerror = () => onLive(false);
  return () => source.close();
}

/** @type {Point} */
const NOTHING = [0, 0, null, null];

/**
 * The points of a service, of `service endpoint`, or, with an empty key, of everything; the oldest first.
 *
 * @param {State} state
 * @param {string} key
 * @returns {readonly Point[]}
 */
export function pointsOf({ history }, key) {
  return history.map((points) => points[key] ?? NOTHING);
}

/**
 * The deliveries of events to a service, or with an empty name, to all services.
 *
 * @param {State} state
 * @param {string} service
 */
export function deliveriesOf(state, service) {
  return pointsOf(state, `${service} events`);
}

/**
 * The calls and the deliveries of a service together. The latencies are those of the calls.
 *
 * @param {State} state
 * @param {string} service
 * @returns {readonly Point[]}
 */
export function workOf(state, service) {
  const deliveries = deliveriesOf(state, service);
  return pointsOf(state, service).map(([rate, errors, p50, p99], at) => {
    const [delivered, failed] = deliveries[at];
    return [rate + delivered, errors + failed, p50, p99];
  });
}

/**
 * What the latest points amount to.
 *
 * @param {readonly Point[]} points
 */
export function summary(points) {
  const some = points.slice(-LATEST);
  const mean = (/** @type {0 | 1} */ at) =>
    some.reduce((sum, point) => sum + point[at], 0) / Math.max(1, some.length);
  const [rate, errors] = [mean(0), mean(1)];
  const [, , p50 = null, p99 = null] = some.findLast((point) => point[3] !== null) ?? [];
  // A call is counted when it arrives, and its error when it ends.
  return { rate, errors, share: rate > 0 ? Math.min(1, errors / rate) : 0, p50, p99 };
}

/**
 * Keeps the edges on which nothing happens any more: a map that changes each second cannot be read.
 *
 * @param {Pick<State, "edges" | "services">} now
 * @param {readonly Edge[]} before
 */
function withQuiet({ edges, services }, before) {
  const key = (/** @type {Edge} */ { from, to, topic = "" }) => `${from}>${to}>${topic}`;
  const keys = new Set(edges.map(key));
  const names = new Set(["", ...services.map(({ name }) => name)]);
  const quiet = before.filter((edge) => !keys.has(key(edge)) && names.has(edge.from) && names.has(edge.to));
  return quiet.length === 0 ? edges : [...edges, ...quiet.map((edge) => ({ ...edge, rate: 0, errors: 0 }))];
}

/**
 * What the names of the user's services begin with. Those of `muon os` keep their whole names.
 *
 * @param {readonly ServiceView[]} services
 */
function prefixOf(services) {
  return commonPrefix(services.map(({ name }) => name).filter((name) => !isOfOs(name)));
}

/**
 * Whether a service is one of `muon os`.
 *
 * @param {string} name
 */
export function isOfOs(name) {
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
 * What a method is called by its callers: `place` for `Orders.Place`.
 *
 * @param {State} state
 * @param {{ readonly service: string, readonly endpoint: string, readonly store?: true, readonly kind?: string }} call
 */
export function memberOf({ services }, { service, endpoint, store, kind }) {
  if (store || kind === "consumer" || kind === "producer") return endpoint;
  const methods = services.find(({ name }) => name === service)?.methods ?? [];
  return methods.find((method) => method.endpoint === endpoint)?.member ??
    endpoint.slice(endpoint.indexOf(".") + 1);
}

/**
 * The requests that are known, the latest first.
 *
 * @param {State} state
 */
export function latestTraces({ traces }) {
  return [...traces.values()].sort((a, b) => b.spans[0].start - a.spans[0].start);
}

/**
 * The beginning that a name shares with the other services; empty if it has another.
 *
 * @param {Pick<State, "prefix">} state
 * @param {string} name
 */
export function prefixIn({ prefix }, name) {
  return name.startsWith(prefix) ? prefix : "";
}

/**
 * A name without the beginning that all services share. That of a store, such as `sqlite`, does not have it.
 *
 * @param {Pick<State, "prefix">} state
 * @param {string} name
 */
export function withoutPrefix(state, name) {
  return name.slice(prefixIn(state, name).length);
}
