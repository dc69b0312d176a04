/**
 * The labels of the map. Each stands beside its line, where it covers no line, service or other label.
 *
 * @module
 */

import { number } from "./format.js";
import { html } from "./preact.js";
import { classOf } from "./wires.js";

/** @import { Edge } from "../model.ts" */
/** @import { Position } from "./wires.js" */

/** @typedef {Position & { width: number, height: number }} Area A rectangle around a position. */
/** @typedef {Position & { key: string, edge: Edge, room: number, points: readonly Position[] }} Wire */

/** The height of a label, the width of a letter and of a line with its dots, in px. */
const SIZE = { height: 14, letter: 6.6, line: 5 };
/** How far a label may move from the middle of its line in each direction, and in what steps, in px. */
const SEARCH = { reach: 72, step: 4 };
/** The letters for which a rate has room, so that its label stays in place when the number changes. */
const RATE_LETTERS = 5;

const STEPS = Array.from(
  { length: 2 * SEARCH.reach / SEARCH.step + 1 },
  (_, at) => at * SEARCH.step - SEARCH.reach,
);
/** The moves that are tried, the shortest first. */
const MOVES = STEPS.flatMap((y) => STEPS.map((x) => ({ x, y })))
  .sort((a, b) => Math.hypot(a.x, a.y) - Math.hypot(b.x, b.y));

/**
 * The text of a label. Where room is short, a topic loses its rate and then its beginning, which other topics often share.
 *
 * @param {Wire} wire
 */
function textOf({ edge: { from, topic = "", rate }, room }) {
  if (from === "" && topic === "") return "";
  const letters = Math.max(8, Math.floor(room / SIZE.letter));
  const most = Math.min(20, letters);
  const name = topic.length > most ? `…${topic.slice(1 - most).replace(/^[^.]*\./, "")}` : topic;
  const text = `${name} ${rate >= 0.05 ? `${number(rate)}/s` : ""}`.trim();
  return name !== "" && name.length + 1 + RATE_LETTERS > letters ? name : text;
}

/**
 * Places the labels of some lines. A label without a free place is left out; the pages of services and events have
 * its numbers too.
 *
 * @param {readonly Wire[]} wires
 * @param {readonly Area[]} boxes The services.
 */
export function labelsOf(wires, boxes) {
  const dots = wires.flatMap(({ points }) =>
    points.map((point) => ({ ...point, width: SIZE.line, height: SIZE.line }))
  );
  const taken = [...boxes, ...dots];
  return wires.flatMap((wire) => {
    const text = textOf(wire);
    if (text === "") return [];
    const area = freeArea(wire, Math.max(RATE_LETTERS, text.length) * SIZE.letter, taken);
    if (area === undefined) return [];
    taken.push(area);
    return [{ ...area, key: wire.key, edge: wire.edge, text }];
  });
}

/**
 * The free area beside a line that is nearest to the middle of the line.
 *
 * @param {Wire} wire
 * @param {number} width
 * @param {readonly Area[]} taken
 * @returns {Area | undefined}
 */
function freeArea({ x, y, points }, width, taken) {
  const { height } = SIZE;
  const searched = { x, y, width: width + 2 * SEARCH.reach, height: height + 2 * SEARCH.reach };
  const obstacles = taken.filter((other) => overlap(searched, other));
  // Several topics may share a line, so a label may stand beyond another label.
  const surroundings = points.map((point) => ({ ...point, width: height, height: 3 * height }));
  return MOVES.map((move) => ({ x: x + move.x, y: y + move.y, width, height })).find((area) =>
    area.y >= height / 2 && !obstacles.some((other) => overlap(area, other)) &&
    surroundings.some((near) => overlap(area, near))
  );
}

/**
 * @param {Area} a
 * @param {Area} b
 */
function overlap(a, b) {
  return Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < (a.height + b.height) / 2;
}

/**
 * What flows along a line.
 *
 * @param {Position & { edge: Edge, text: string }} props
 */
export function Label({ edge, x, y, text }) {
  return html`
    <g class=${classOf(edge)}>
      <text x=${x} y=${y + 4}>${edge.topic && html`<title>${edge.topic}</title>`}${text}</text>
    </g>
  `;
}
