/**
 * Draws the lines between services on the map.
 *
 * @module
 */

import { html } from "./preact.js";

/** @import { Edge } from "../internal/model.ts" */

/** A line or a service is marked as failing if at least this fraction of its calls fail. */
export const FAILING_SHARE_THRESHOLD = 0.01;
/** The mean distance between the points that are sampled along a line, in px. Labels avoid these points. */
const SAMPLE_POINT_DISTANCE = 4;

/** @typedef {{ x: number, y: number }} Position */

/**
 * Computes a line through the given boxes. Returns its SVG path, points along it, the position for its label, and the
 * width (`room`) that the label may take. If the line crosses other columns, the label goes into its lane in the first
 * of them.
 *
 * @param {readonly { left: number, right: number, y: number }[]} stops
 */
export function wireThrough(stops) {
  const isForward = stops[0].left < stops[stops.length - 1].left;
  let svgPath = "";
  /** @type {Position[]} */
  const points = [];
  for (const [at, { left, right, y }] of stops.entries()) {
    const nextStop = stops[at + 1];
    if (nextStop === undefined) break;
    // A line that runs back to the left also connects the sides of the boxes that face each other.
    const [x1, x2] = isForward ? [right, nextStop.left] : [left, nextStop.right];
    const controlPointOffset = (x2 - x1) / 2;
    svgPath += `${at === 0 ? "M" : "L"}${x1} ${y}C${x1 + controlPointOffset} ${y} ${
      x2 - controlPointOffset
    } ${nextStop.y} ${x2} ${nextStop.y}`;
    if (at > 0) points.push(...pointsBetween({ x: left, y }, { x: right, y }));
    points.push(...pointsBetween({ x: x1, y }, { x: x2, y: nextStop.y }));
  }
  const [firstStop, secondStop] = stops;
  if (stops.length > 2) {
    return {
      line: svgPath,
      points,
      x: (secondStop.left + secondStop.right) / 2,
      y: secondStop.y,
      room: Infinity,
    };
  }
  const x = isForward ? (firstStop.right + secondStop.left) / 2 : (firstStop.left + secondStop.right) / 2;
  const gapWidth = isForward ? secondStop.left - firstStop.right : firstStop.left - secondStop.right;
  return { line: svgPath, points, x, y: (firstStop.y + secondStop.y) / 2, room: gapWidth };
}

/**
 * Returns points along the curve between two positions.
 *
 * @param {Position} from
 * @param {Position} to
 * @returns {Position[]}
 */
function pointsBetween(from, to) {
  const stepCount = Math.ceil(Math.hypot(to.x - from.x, to.y - from.y) / SAMPLE_POINT_DISTANCE);
  return Array.from({ length: stepCount }, (_, step) => {
    const t = step / stepCount;
    // A cubic Bézier curve with both control points halfway between the ends.
    return {
      x: from.x + (to.x - from.x) * (1.5 * t * (1 - t) + t ** 3),
      y: from.y + (to.y - from.y) * t ** 2 * (3 - 2 * t),
    };
  });
}

/**
 * Returns the CSS classes of a line and of its label.
 *
 * @param {Edge} edge
 */
export function wireClassesOf({ topic, rate, errors }) {
  const isBroken = rate > 0 && errors / rate >= FAILING_SHARE_THRESHOLD;
  return `wire ${topic === undefined ? "" : "event"} ${isBroken ? "broken" : ""}`;
}

/**
 * A line between two services, with moving dots that show the traffic.
 *
 * @param {{ edge: Edge, line: string }} props
 */
export function WireLine({ edge, line }) {
  const logRate = Math.log10(1 + edge.rate);
  const style = {
    strokeWidth: 3.5 + Math.min(2, logRate / 2),
    animationDuration: `${Math.max(0.8, 4 - logRate * 1.2)}s`,
  };
  return html`
    <g class=${wireClassesOf(edge)}>
      <path class="line" d=${line} />
      ${edge.rate > 0 && html`<path class="flow" d=${line} style=${style} />`}
    </g>
  `;
}
