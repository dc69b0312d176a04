/**
 * The service map. It shows which services call each other, and which events flow between them.
 *
 * @module
 */

import {
  abbreviateName,
  formatAge,
  formatCoveredTime,
  formatDuration,
  formatNumber,
  formatPercent,
} from "./format.js";
import { failsBecauseOfDependencies } from "./insights.js";
import { Label, labelsOf } from "./labels.js";
import { layOutMap } from "./layout.js";
import { html, useEffect, useMemo, useRef, useState } from "./preact.js";
import {
  callsAndDeliveriesOf,
  deliveriesOf,
  isOsService,
  nodesOf,
  pointsOf,
  summarizePoints,
  withoutPrefix,
} from "./state.js";
import { FAILING_SHARE_THRESHOLD, WireLine, wireThrough } from "./wires.js";

/** @import { NodeView } from "../internal/model.ts" */
/** @import { Place } from "./layout.js" */
/** @import { State } from "./state.js" */

/** With more services than this, the map uses its compact sizes. */
const MAX_SERVICES_AT_NORMAL_SIZE = 16;
/** With more columns of services than this, the map needs the whole width of a laptop's window. */
const MAX_COLUMNS_BESIDE_FINDINGS = 3;
/**
 * The map's sizes in px: a service's box (`width`, `height`), the smallest and largest space between columns (`gap`,
 * `widest`), and the vertical space that a service and a passing line take (`heights`).
 *
 * @typedef {{ width: number, height: number, gap: number, widest: number, heights: { node: number, lane: number } }} Sizes
 */
const NORMAL_SIZES = { width: 168, height: 56, gap: 88, widest: 190, heights: { node: 84, lane: 30 } };
const COMPACT_SIZES = { width: 146, height: 30, gap: 34, widest: 90, heights: { node: 40, lane: 12 } };
/** The width of the "outside" label, which stands for external callers, and the map's margin, in px. */
const OUTSIDE_LABEL_WIDTH = 52, MARGIN = 16;
/**
 * The map is zoomed out to fit this fraction of the window's height, but not below the smallest readable zoom. It is
 * always zoomed out enough to fit the width.
 */
const MAX_WINDOW_HEIGHT_FRACTION = 0.8, MIN_READABLE_ZOOM = 0.7;

/**
 * Whether there are so many services that the map uses its compact sizes. A service of `muon os` counts only if it is
 * connected to another on the map.
 *
 * @param {State} state
 */
export function isCrowded({ services, edges }) {
  const linkedServices = new Set(edges.flatMap(({ from, to }) => [from, to]));
  return services.filter(({ name }) => !isOsService(name) || linkedServices.has(name)).length >
    MAX_SERVICES_AT_NORMAL_SIZE;
}

/**
 * Returns why a service cannot be called, or `undefined` if one of its nodes may respond.
 *
 * @param {readonly NodeView[]} nodes The nodes of the service.
 */
export function outageOf(nodes) {
  if (nodes.length === 0) return "has no node";
  // With many nodes, judge by those that are polled.
  const polledNodes = nodes.filter(({ state }) => state !== "unknown");
  return polledNodes.length > 0 && polledNodes.every(({ state }) => state === "down")
    ? "does not respond"
    : undefined;
}

/**
 * Shows a small square for each node. A square is filled if its node responds.
 *
 * @param {{ nodes: readonly NodeView[] }} props
 */
export function NodeDots({ nodes }) {
  const downCount = nodes.filter(({ state }) => state === "down").length;
  const unreadyCount = nodes.filter(({ unready }) => unready !== undefined).length;
  const respondingText = `${nodes.length - downCount} of ${nodes.length} nodes respond`;
  const label = unreadyCount === 0 ? respondingText : `${respondingText}, ${unreadyCount} not ready`;
  const shownNodes = nodes.length > 6 ? [] : nodes;
  return html`
    <span class="dots" role="img" aria-label=${label} title=${label}>
      ${shownNodes.map(({ id, state, unready }) =>
        html`<i key=${id} class=${unready ? "unready" : state} />`
      )}
      ${shownNodes.length < nodes.length &&
        html`<span class=${downCount > 0 ? "broken" : ""}>${nodes.length - downCount}/${nodes.length}</span>`}
    </span>
  `;
}

/** @param {{ state: State }} props */
export function ServiceMap({ state }) {
  const { services, edges } = state;
  const containerRef = useRef(/** @type {HTMLElement | null} */ (null));
  const [availableWidth, setAvailableWidth] = useState(900);
  useEffect(() => {
    const resizeObserver = new ResizeObserver(([entry]) => setAvailableWidth(entry.contentRect.width));
    if (containerRef.current !== null) resizeObserver.observe(containerRef.current);
    return () => resizeObserver.disconnect();
  }, []);
  const isSmall = isCrowded(state);
  const sizes = isSmall ? COMPACT_SIZES : NORMAL_SIZES;
  const serviceNames = new Set(["", ...services.map(({ name }) => name)]);
  const shownEdges = edges.filter(({ from, to }) => serviceNames.has(from) && serviceNames.has(to));
  // Recompute the layout only when the set of edges changes, and not when their rates do, so that the services do not
  // move.
  const key = shownEdges.map(({ from, to, topic = "" }) => `${from}>${to}>${topic}`).sort().join();
  const { places, routes, columns, height } = useMemo(
    () =>
      layOutMap(
        shownEdges.toSorted((a, b) => `${a.from}${a.to}${a.topic}` < `${b.from}${b.to}${b.topic}` ? -1 : 1),
        sizes.heights,
      ),
    [key, sizes],
  );
  const currentEdges = new Map(shownEdges.map((edge) => [`${edge.from}>${edge.to}>${edge.topic}`, edge]));
  const outsidePlace = places.get("");
  const hasOutside = outsidePlace !== undefined;
  const serviceColumnCount = columns - (hasOutside ? 1 : 0);
  const leftOffset = MARGIN + (hasOutside ? OUTSIDE_LABEL_WIDTH + sizes.gap / 2 : 0);
  const minWidth = leftOffset + serviceColumnCount * sizes.width + (serviceColumnCount - 1) * sizes.gap +
    MARGIN;
  const columnGap = Math.min(
    sizes.widest,
    sizes.gap + Math.max(0, availableWidth - minWidth) / Math.max(1, serviceColumnCount - 1),
  );
  const columnStep = sizes.width + columnGap;
  const width = leftOffset + serviceColumnCount * columnStep - columnGap + MARGIN;
  /**
   * Returns the x coordinate of a box's left edge.
   *
   * @param {Place} place
   */
  const xOf = ({ column, id }) =>
    id === "" ? MARGIN : leftOffset + (column - (hasOutside ? 1 : 0)) * columnStep;
  // The counters of a service are gone with its nodes, so nobody knows whether it was idle.
  const goneServices = services.filter(({ name, isGone }) => isGone && !places.has(name));
  const idleServices = services.filter(({ name, isGone }) => !isGone && !places.has(name))
    .sort((a, b) => Number(isOsService(a.name)) - Number(isOsService(b.name)));
  const wires = routes.map(({ edge, path }) => {
    const key = `${edge.from}>${edge.to}>${edge.topic}`;
    const wireStops = path.flatMap((id) => {
      const place = places.get(id);
      if (place === undefined) return [];
      const start = xOf(place);
      return [{ left: start, right: start + (id === "" ? OUTSIDE_LABEL_WIDTH : sizes.width), y: place.y }];
    });
    return { key, edge: currentEdges.get(key) ?? edge, ...wireThrough(wireStops) };
  });
  const boxes = [...places.values()].filter(({ id }) => serviceNames.has(id)).map((place) => {
    const width = place.id === "" ? OUTSIDE_LABEL_WIDTH : sizes.width;
    return { x: xOf(place) + width / 2, y: place.y, width, height: sizes.height };
  });
  const labels = isSmall ? [] : labelsOf(wires, boxes);
  const totalHeight = Math.max(height, ...labels.map(({ y }) => y + MARGIN));
  const zoom = Math.min(
    1,
    availableWidth / width,
    Math.max(MIN_READABLE_ZOOM, innerHeight * MAX_WINDOW_HEIGHT_FRACTION / totalHeight),
  );

  return html`
    <div class=${`map ${isSmall ? "small" : ""} ${
      serviceColumnCount > MAX_COLUMNS_BESIDE_FINDINGS ? "long" : ""
    }`} ref=${containerRef}>
      ${places.size > 0 && html`
        <div class="plan" style=${{ height: `${totalHeight}px`, width: `${width}px`, zoom: String(zoom) }}>
          <svg width=${width} height=${totalHeight} aria-hidden="true">
            ${wires.map((wire) => html`<${WireLine} key=${wire.key} ...${wire} />`)}
            ${labels.map((wire) => html`<${Label} key=${wire.key} ...${wire} />`)}
          </svg>
          ${hasOutside &&
            html`<span class="outside" style=${{
              top: `${outsidePlace.y}px`,
              left: `${MARGIN}px`,
            }}>outside</span>`}
          ${services.map(({ name }) => {
            const place = places.get(name);
            if (place === undefined) return null;
            const positionStyle = { left: `${xOf(place)}px`, top: `${place.y - sizes.height / 2}px` };
            return html`<${ServiceBox} key=${name} state=${state} name=${name} style=${positionStyle} />`;
          })}
        </div>
      `}
      ${goneServices.length > 0 && html`
        <div class="quiet">
          ${goneServices.map(({ name }) => html`<${ServiceBox} key=${name} state=${state} name=${name} />`)}
        </div>
      `}
      ${idleServices.length > 0 && html`
        <div class="quiet">
          ${places.size > 0 && html`<h3>No calls seen in the last ${formatCoveredTime(state.history)}</h3>`}
          ${idleServices.map(({ name }) => html`<${ServiceBox} key=${name} state=${state} name=${name} />`)}
        </div>
      `}
      <ul class="list">
        ${services.map(({ name }) => {
          const calleeNames = [
            ...new Set(edges.filter(({ from }) => from === name).map(({ to }) => withoutPrefix(state, to))),
          ];
          return html`
            <li key=${name}>
              <${ServiceBox} state=${state} name=${name} />
              ${calleeNames.length > 0 && html`<p>→ ${calleeNames.join(", ")}</p>`}
            </li>
          `;
        })}
      </ul>
    </div>
  `;
}

/**
 * A service on the map.
 *
 * @param {{ state: State, name: string, style?: Record<string, string> }} props
 */
function ServiceBox({ state, name, style }) {
  const { rate, share, p50 } = summarizePoints(pointsOf(state, name));
  const nodes = nodesOf(state, name);
  const events = summarizePoints(deliveriesOf(state, name));
  const failedShare = summarizePoints(callsAndDeliveriesOf(state, name)).share;
  const outgoingTraffic = state.edges.filter(({ from, topic }) => from === name && topic === undefined)
    .reduce((sum, edge) => sum + edge.rate, 0);
  const outage = outageOf(nodes);
  const isBroken = outage !== undefined || events.share >= FAILING_SHARE_THRESHOLD ||
    share >= FAILING_SHARE_THRESHOLD && !failsBecauseOfDependencies(state, name);
  const latestStartAt = Math.max(...nodes.map((node) => node.started ?? 0));
  const trafficText = failedShare >= FAILING_SHARE_THRESHOLD
    ? html`${formatNumber(rate + events.rate)}/s${" · "}<em>${formatPercent(failedShare)} fail</em>`
    : rate >= 0.05
    ? `${formatNumber(rate)}/s${p50 === null ? "" : ` · ${formatDuration(p50)}`}`
    : `${formatNumber(events.rate)} events/s`;
  return html`
    <a class=${`box ${isBroken ? "broken" : ""}`} href=${`#/services/${name}`} style=${style} title=${name}>
      <b><span>${abbreviateName(withoutPrefix(state, name))}</span><${NodeDots} nodes=${nodes} /></b>
      <small>
        ${outage !== undefined
          ? html`<em>${outage}</em>`
          : rate + events.rate >= 0.05
          ? trafficText
          : outgoingTraffic >= 0.05
          ? `makes ${formatNumber(outgoingTraffic)} calls/s`
          : latestStartAt > 0
          ? `quiet, up ${formatAge(state.time / 1_000 - latestStartAt)}`
          : "quiet"}
      </small>
    </a>
  `;
}
