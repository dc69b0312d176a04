/**
 * The map: who calls whom, and which events flow.
 *
 * @module
 */

import { age, covered, duration, number, percent, shortName } from "./format.js";
import { failsWithOthers } from "./insights.js";
import { Label, labelsOf } from "./labels.js";
import { arrange } from "./layout.js";
import { html, useEffect, useMemo, useRef, useState } from "./preact.js";
import { deliveriesOf, isOfOs, nodesOf, pointsOf, summary, withoutPrefix, workOf } from "./state.js";
import { FAILING, Line, wireThrough } from "./wires.js";

/** @import { NodeView } from "../model.ts" */
/** @import { Place } from "./layout.js" */
/** @import { State } from "./state.js" */

/** Services from which the map is drawn smaller. */
const MANY = 16;
/**
 * Sizes in px: a service, the least and most space between columns, and the height that a service and a line take.
 *
 * @typedef {{ width: number, height: number, gap: number, widest: number, heights: { node: number, lane: number } }} Sizes
 */
const NORMAL = { width: 168, height: 56, gap: 88, widest: 190, heights: { node: 84, lane: 30 } };
const SMALL = { width: 146, height: 30, gap: 34, widest: 90, heights: { node: 40, lane: 12 } };
/** The width of "outside", and the margin, in px. */
const OUTSIDE = 52, MARGIN = 16;
/** The share of the window's height that the map may take, and the smallest zoom for that. The width always fits. */
const WINDOW_SHARE = 0.8, READABLE = 0.7;

/**
 * Whether the map is drawn smaller. The services of `muon os` count only if they are on a line.
 *
 * @param {State} state
 */
export function isCrowded({ services, edges }) {
  const linked = new Set(edges.flatMap(({ from, to }) => [from, to]));
  return services.filter(({ name }) => !isOfOs(name) || linked.has(name)).length > MANY;
}

/**
 * Squares for nodes: filled if they respond.
 *
 * @param {{ nodes: readonly NodeView[] }} props
 */
export function Dots({ nodes }) {
  const down = nodes.filter(({ state }) => state === "down").length;
  const notReady = nodes.filter(({ unready }) => unready !== undefined).length;
  const responding = `${nodes.length - down} of ${nodes.length} nodes respond`;
  const label = notReady === 0 ? responding : `${responding}, ${notReady} not ready`;
  const shown = nodes.length > 6 ? [] : nodes;
  return html`
    <span class="dots" role="img" aria-label=${label} title=${label}>
      ${shown.map(({ id, state, unready }) => html`<i key=${id} class=${unready ? "unready" : state} />`)}
      ${shown.length === 0 &&
        html`<span class=${down > 0 ? "broken" : ""}>${nodes.length - down}/${nodes.length}</span>`}
    </span>
  `;
}

/** @param {{ state: State }} props */
export function ServiceMap({ state }) {
  const { services, edges } = state;
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const [space, setSpace] = useState(900);
  useEffect(() => {
    const watching = new ResizeObserver(([entry]) => setSpace(entry.contentRect.width));
    if (box.current !== null) watching.observe(box.current);
    return () => watching.disconnect();
  }, []);
  const isSmall = isCrowded(state);
  const sizes = isSmall ? SMALL : NORMAL;
  const known = new Set(["", ...services.map(({ name }) => name)]);
  const shown = edges.filter(({ from, to }) => known.has(from) && known.has(to));
  // The places depend on who calls whom, not on how much: they stay where they are.
  const key = shown.map(({ from, to, topic = "" }) => `${from}>${to}>${topic}`).sort().join();
  const { places, routes, columns, height } = useMemo(
    () =>
      arrange(
        shown.toSorted((a, b) => `${a.from}${a.to}${a.topic}` < `${b.from}${b.to}${b.topic}` ? -1 : 1),
        sizes.heights,
      ),
    [key, sizes],
  );
  const now = new Map(shown.map((edge) => [`${edge.from}>${edge.to}>${edge.topic}`, edge]));
  const outside = places.get("");
  const hasOutside = outside !== undefined;
  const inner = columns - (hasOutside ? 1 : 0);
  const left = MARGIN + (hasOutside ? OUTSIDE + sizes.gap / 2 : 0);
  const least = left + inner * sizes.width + (inner - 1) * sizes.gap + MARGIN;
  const between = Math.min(sizes.widest, sizes.gap + Math.max(0, space - least) / Math.max(1, inner - 1));
  const step = sizes.width + between;
  const width = left + inner * step - between + MARGIN;
  /** @param {Place} place The x of its left edge. */
  const xOf = ({ column, id }) => id === "" ? MARGIN : left + (column - (hasOutside ? 1 : 0)) * step;
  const quiet = services.filter(({ name }) => !places.has(name))
    .sort((a, b) => Number(isOfOs(a.name)) - Number(isOfOs(b.name)));
  const wires = routes.map(({ edge, path }) => {
    const key = `${edge.from}>${edge.to}>${edge.topic}`;
    const stops = path.flatMap((id) => {
      const place = places.get(id);
      if (place === undefined) return [];
      const start = xOf(place);
      return [{ left: start, right: start + (id === "" ? OUTSIDE : sizes.width), y: place.y }];
    });
    return { key, edge: now.get(key) ?? edge, ...wireThrough(stops) };
  });
  const boxes = [...places.values()].filter(({ id }) => known.has(id)).map((place) => {
    const width = place.id === "" ? OUTSIDE : sizes.width;
    return { x: xOf(place) + width / 2, y: place.y, width, height: sizes.height };
  });
  const labels = isSmall ? [] : labelsOf(wires, boxes);
  const tall = Math.max(height, ...labels.map(({ y }) => y + MARGIN));
  const zoom = Math.min(1, space / width, Math.max(READABLE, innerHeight * WINDOW_SHARE / tall));

  return html`
    <div class=${`map ${isSmall ? "small" : ""}`} ref=${box}>
      ${places.size > 0 && html`
        <div class="plan" style=${{ height: `${tall}px`, width: `${width}px`, zoom: String(zoom) }}>
          <svg width=${width} height=${tall} aria-hidden="true">
            ${wires.map((wire) => html`<${Line} key=${wire.key} ...${wire} />`)}
            ${labels.map((wire) => html`<${Label} key=${wire.key} ...${wire} />`)}
          </svg>
          ${hasOutside &&
            html`<span class="outside" style=${{
              top: `${outside.y}px`,
              left: `${MARGIN}px`,
            }}>outside</span>`}
          ${services.map(({ name }) => {
            const place = places.get(name);
            if (place === undefined) return null;
            const at = { left: `${xOf(place)}px`, top: `${place.y - sizes.height / 2}px` };
            return html`<${Box} key=${name} state=${state} name=${name} style=${at} />`;
          })}
        </div>
      `}
      ${quiet.length > 0 && html`
        <div class="quiet">
          ${places.size > 0 && html`<h3>No calls seen in the last ${covered(state.history)}</h3>`}
          ${quiet.map(({ name }) => html`<${Box} key=${name} state=${state} name=${name} />`)}
        </div>
      `}
      <ul class="list">
        ${services.map(({ name }) => {
          const calls = [
            ...new Set(edges.filter(({ from }) => from === name).map(({ to }) => withoutPrefix(state, to))),
          ];
          return html`
            <li key=${name}>
              <${Box} state=${state} name=${name} />
              ${calls.length > 0 && html`<p>→ ${calls.join(", ")}</p>`}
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
function Box({ state, name, style }) {
  const { rate, share, p50 } = summary(pointsOf(state, name));
  const nodes = nodesOf(state, name);
  const events = summary(deliveriesOf(state, name));
  const failed = summary(workOf(state, name)).share;
  const outgoing = state.edges.filter(({ from, topic }) => from === name && topic === undefined)
    .reduce((sum, edge) => sum + edge.rate, 0);
  const isDown = nodes.every((node) => node.state === "down");
  const isBroken = isDown || events.share >= FAILING || share >= FAILING && !failsWithOthers(state, name);
  const started = Math.max(...nodes.map((node) => node.started ?? 0));
  const handled = failed >= FAILING
    ? html`${number(rate + events.rate)}/s${" · "}<em>${percent(failed)} fail</em>`
    : rate >= 0.05
    ? `${number(rate)}/s${p50 === null ? "" : ` · ${duration(p50)}`}`
    : `${number(events.rate)} events/s`;
  return html`
    <a class=${`box ${isBroken ? "broken" : ""}`} href=${`#/services/${name}`} style=${style} title=${name}>
      <b><span>${shortName(withoutPrefix(state, name))}</span><${Dots} nodes=${nodes} /></b>
      <small>
        ${isDown
          ? html`<em>does not respond</em>`
          : rate + events.rate >= 0.05
          ? handled
          : outgoing >= 0.05
          ? `makes ${number(outgoing)} calls/s`
          : started > 0
          ? `quiet, up ${age(state.time / 1_000 - started)}`
          : "quiet"}
      </small>
    </a>
  `;
}
