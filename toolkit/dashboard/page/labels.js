/**
 * Positions the labels on the service map. Each label is put next to its line, where it covers no line, service or
 * other label.
 *
 * @module
 */

import { formatNumber } from "./format.js";
import { html } from "./preact.js";
import { wireClassesOf } from "./wires.js";

/** @import { Edge } from "../internal/model.ts" */
/** @import { Position } from "./wires.js" */

/** @typedef {Position & { width: number, height: number }} Area A rectangle around a position. */
/** @typedef {Position & { key: string, edge: Edge, room: number, points: readonly Position[] }} Wire */

/** Sizes in px: the height of a label, the width of a character, and the thickness of a line including its dots. */
const LABEL_SIZES = { height: 14, letter: 6.6, line: 5 };
/** How far a label may move from the middle of its line in each direction (`reach`), and in what steps, in px. */
const POSITION_SEARCH = { reach: 72, step: 4 };
/** The number of characters reserved for a rate, so that its label does not move when the number changes. */
const RATE_CHARACTERS = 5;

const AXIS_OFFSETS = Array.from(
  { length: 2 * POSITION_SEARCH.reach / POSITION_SEARCH.step + 1 },
  (_, at) => at * POSITION_SEARCH.step - POSITION_SEARCH.reach,
);
/** The offsets at which a label is tried, shortest first. */
const CANDIDATE_OFFSETS = AXIS_OFFSETS.flatMap((y) => AXIS_OFFSETS.map((x) => ({ x, y })))
  .sort((a, b) => Math.hypot(a.x, a.y) - Math.hypot(b.x, b.y));

/**
 * Returns the text of a label. If space is short, a topic's label drops the rate first, and then the start of the name,
 * which topics often share.
 *
 * @param {Wire} wire
 */
function labelTextOf({ edge: { from, topic = "", rate }, room }) {
  if (from === "" && topic === "") return "";
  const availableCharacters = Math.max(8, Math.floor(room / LABEL_SIZES.letter));
  const maxNameLength = Math.min(20, availableCharacters);
  const shortenedTopic = topic.length > maxNameLength
    ? `…${topic.slice(1 - maxNameLength).replace(/^[^.]*\./, "")}`
    : topic;
  const text = `${shortenedTopic} ${rate >= 0.05 ? `${formatNumber(rate)}/s` : ""}`.trim();
  return shortenedTopic !== "" && shortenedTopic.length + 1 + RATE_CHARACTERS > availableCharacters
    ? shortenedTopic
    : text;
}

/**
 * Positions the labels of the given lines. A label that finds no free space is omitted; the Services and Events pages
 * also show its numbers.
 *
 * @param {readonly Wire[]} wires
 * @param {readonly Area[]} boxes The areas that the services cover.
 */
export function labelsOf(wires, boxes) {
  const wirePointAreas = wires.flatMap(({ points }) =>
    points.map((point) => ({ ...point, width: LABEL_SIZES.line, height: LABEL_SIZES.line }))
  );
  const occupiedAreas = [...boxes, ...wirePointAreas];
  return wires.flatMap((wire) => {
    const text = labelTextOf(wire);
    if (text === "") return [];
    const area = findFreeArea(
      wire,
      Math.max(RATE_CHARACTERS, text.length) * LABEL_SIZES.letter,
      occupiedAreas,
    );
    if (area === undefined) return [];
    occupiedAreas.push(area);
    return [{ ...area, key: wire.key, edge: wire.edge, text }];
  });
}

/**
 * Returns the free area next to a line that is nearest to the middle of the line.
 *
 * @param {Wire} wire
 * @param {number} width
 * @param {readonly Area[]} occupiedAreas
 * @returns {Area | undefined}
 */
function findFreeArea({ x, y, points }, width, occupiedAreas) {
  const { height } = LABEL_SIZES;
  const searchArea = {
    x,
    y,
    width: width + 2 * POSITION_SEARCH.reach,
    height: height + 2 * POSITION_SEARCH.reach,
  };
  const obstacles = occupiedAreas.filter((other) => areasOverlap(searchArea, other));
  // Allow a label to be one label's height away from its line, because several topics may share a line and their labels
  // are then stacked.
  const areasAroundPoints = points.map((point) => ({ ...point, width: height, height: 3 * height }));
  return CANDIDATE_OFFSETS.map((move) => ({ x: x + move.x, y: y + move.y, width, height })).find((area) =>
    area.y >= height / 2 && !obstacles.some((other) => areasOverlap(area, other)) &&
    areasAroundPoints.some((near) => areasOverlap(area, near))
  );
}

/**
 * @param {Area} a
 * @param {Area} b
 */
function areasOverlap(a, b) {
  return Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < (a.height + b.height) / 2;
}

/**
 * The label of a line on the map, with the line's topic and rate.
 *
 * @param {Position & { edge: Edge, text: string }} props
 */
export function Label({ edge, x, y, text }) {
  return html`
    <g class=${wireClassesOf(edge)}>
      <text x=${x} y=${y + 4}>${edge.topic && html`<title>${edge.topic}</title>`}${text}</text>
    </g>
  `;
}
