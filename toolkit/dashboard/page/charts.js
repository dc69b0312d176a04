/**
 * Charts as SVG.
 *
 * @module
 */

import { formatDuration, formatNumber } from "./format.js";
import { html } from "./preact.js";
import { HISTORY_POINTS } from "./state.js";

/** @import { Point } from "../internal/model.ts" */

/**
 * Indexes into a `Point`: calls per second, failed calls per second, and the 99th percentile of latency. Index 2 is the
 * median.
 */
export const RATE_INDEX = 0, ERRORS_INDEX = 1, P99_INDEX = 3;

/**
 * Returns an SVG path through the points, with gaps where a point has no value. The newest point is at the right edge.
 *
 * @param {readonly Point[]} points
 * @param {{ readonly of: 0 | 1 | 2 | 3, readonly top: number, readonly width: number, readonly height: number }} scale
 */
export function svgPathOf(points, { of, top, width, height }) {
  let path = "";
  let isDrawing = false;
  for (const [at, point] of points.entries()) {
    const value = point[of];
    if (value === null) {
      isDrawing = false;
      continue;
    }
    const x = (at + HISTORY_POINTS - points.length) / (HISTORY_POINTS - 1) * width;
    path += `${isDrawing ? "L" : "M"}${x.toFixed(1)} ${(height - value / top * height).toFixed(1)}`;
    isDrawing = true;
  }
  return path;
}

/** @param {readonly Point[]} points @param {0 | 1 | 2 | 3} of */
function maxOf(points, of) {
  return Math.max(0, ...points.map((point) => point[of] ?? 0));
}

/**
 * A sparkline: a small chart without axes.
 *
 * @param {{ points: readonly Point[], of?: 0 | 1 | 2 | 3, label: string }} props
 */
export function Sparkline({ points, of = RATE_INDEX, label }) {
  const axisMaximum = maxOf(points, of) * 1.15 || 1;
  const svgPath = svgPathOf(points, { of, top: axisMaximum, width: 120, height: 30 });
  const start = (HISTORY_POINTS - points.length) / (HISTORY_POINTS - 1) * 120;
  return html`
    <svg class=${`spark ${
      of === ERRORS_INDEX && maxOf(points, of) > 0 ? "broken" : ""
    }`} viewBox="0 -1 120 32" preserveAspectRatio="none" role="img"
      aria-label=${label}>
      ${of !== P99_INDEX &&
        html`<path class="area" d=${`M${start} 30${svgPath.replace("M", "L")}L120 30Z`} />`}
      <path d=${svgPath} />
    </svg>
  `;
}

/**
 * A chart of the last two minutes: calls and events per second, and the latency of the slowest 1% of calls.
 *
 * @param {{ points: readonly Point[] }} props
 */
export function TrafficChart({ points }) {
  const [maxRate, maxP99] = [maxOf(points, RATE_INDEX), maxOf(points, P99_INDEX)];
  const size = { width: 600, height: 120 };
  const callsPath = svgPathOf(points, { of: RATE_INDEX, top: maxRate * 1.1 || 1, ...size });
  const failuresPath = maxOf(points, ERRORS_INDEX) > 0
    ? svgPathOf(points, { of: ERRORS_INDEX, top: maxRate * 1.1 || 1, ...size })
    : "";
  const start = (HISTORY_POINTS - points.length) / (HISTORY_POINTS - 1) * 600;
  return html`
    <figure class="traffic">
      <svg viewBox="0 0 600 120" preserveAspectRatio="none" role="img"
        aria-label=${`Up to ${formatNumber(maxRate)} calls and events a second; the slowest 1% took up to ${
          formatDuration(maxP99)
        }`}>
        <path class="grid" d="M0 .5H600M0 60H600M0 119.5H600" />
        <path class="area" d=${`M${start} 120${callsPath.replace("M", "L")}L600 120Z`} />
        <path class="calls" d=${callsPath} />
        <path class="failed" d=${failuresPath} />
        <path class="slow" d=${svgPathOf(points, { of: P99_INDEX, top: maxP99 * 1.1 || 1, ...size })} />
      </svg>
      <figcaption>
        <span class="key calls">calls and events, up to ${formatNumber(maxRate)}/s</span>
        <span class="key slow">slowest 1%, up to ${formatDuration(maxP99)}</span>
        ${failuresPath !== "" && html`<span class="key failed">failed</span>`}
        <span class="end">last 2 minutes</span>
      </figcaption>
    </figure>
  `;
}
