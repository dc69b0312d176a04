/**
 * Arranges services in columns: callers to the left of what they call. Long edges get a free lane through the columns
 * between, so that no line runs through a service.
 *
 * The method is that of Sugiyama, Tagawa and Toda: layers by the longest path, then an order with few crossings.
 *
 * @module
 */

/** @import { Edge } from "../model.ts" */

/** Rounds of ordering, and of moving towards neighbours. */
const ROUNDS = 8;

/**
 * @typedef {{ id: string, column: number, y: number, height: number, isLane: boolean }} Place
 * @typedef {{ edge: Edge, path: readonly string[] }} Route The ids of the places that an edge passes.
 */

/**
 * @param {readonly Edge[]} edges
 * @param {{ readonly node: number, readonly lane: number }} heights Of a service and of a lane, with their distance.
 * @returns {{ places: ReadonlyMap<string, Place>, routes: readonly Route[], columns: number, height: number }} `y` is the
 * middle of a place.
 */
export function arrange(edges, heights) {
  const ids = [...new Set(edges.flatMap(({ from, to }) => [from, to]))].sort();
  const layers = layersOf(ids, edges);
  /** @type {Map<string, Place>} */
  const places = new Map(
    ids.map((id) => [id, { id, column: layers.get(id) ?? 0, y: 0, height: heights.node, isLane: false }]),
  );
  const routes = edges.map((edge, at) => {
    const [from, to] = [layers.get(edge.from) ?? 0, layers.get(edge.to) ?? 0];
    const path = [edge.from];
    const step = from < to ? 1 : -1;
    for (let column = from + step; from !== to && column !== to; column += step) {
      const id = `${at}:${column}`;
      places.set(id, { id, column, y: 0, height: heights.lane, isLane: true });
      path.push(id);
    }
    return { edge, path: [...path, edge.to] };
  });
  const columns = orderedColumns(places, routes);
  const height = spread(columns, neighboursOf(routes));
  return { places, routes, columns: columns.length, height };
}

/**
 * The column of each service: one more than that of its last caller. Calls that close a circle do not count.
 *
 * @param {readonly string[]} ids
 * @param {readonly Edge[]} edges
 */
function layersOf(ids, edges) {
  const callees = Map.groupBy(edges, ({ from }) => from);
  const hasOutside = callees.has("");
  /** @type {Map<string, number>} */
  const layers = new Map();
  /** @type {Set<string>} */
  const open = new Set();
  /** @type {string[]} */
  const order = [];
  /** @type {Set<Edge>} */
  const back = new Set();
  const visit = (/** @type {string} */ id) => {
    if (layers.has(id)) return;
    // Callers from outside have the first column for themselves.
    layers.set(id, id !== "" && hasOutside ? 1 : 0);
    open.add(id);
    for (const edge of callees.get(id) ?? []) {
      if (open.has(edge.to)) back.add(edge);
      else visit(edge.to);
    }
    open.delete(id);
    order.unshift(id);
  };
  const called = new Set(edges.map(({ to }) => to));
  for (const id of ids) if (!called.has(id)) visit(id);
  for (const id of ids) visit(id);
  for (const id of order) {
    for (const edge of callees.get(id) ?? []) {
      if (!back.has(edge)) layers.set(edge.to, Math.max(layers.get(edge.to) ?? 0, (layers.get(id) ?? 0) + 1));
    }
  }
  return layers;
}

/** @param {readonly Route[]} routes */
function neighboursOf(routes) {
  /** @type {Map<string, string[]>} */
  const neighbours = new Map();
  for (const { path } of routes) {
    for (const [at, id] of path.entries()) {
      const next = path[at + 1];
      if (next === undefined) continue;
      neighbours.set(id, [...neighbours.get(id) ?? [], next]);
      neighbours.set(next, [...neighbours.get(next) ?? [], id]);
    }
  }
  return neighbours;
}

/**
 * Puts the places of each column into an order with few crossings: each as near as possible to its neighbours.
 *
 * @param {ReadonlyMap<string, Place>} places
 * @param {readonly Route[]} routes
 */
function orderedColumns(places, routes) {
  const columns = [...Map.groupBy(places.values(), ({ column }) => column)]
    .sort(([a], [b]) => a - b).map(([, column]) => column);
  const neighbours = neighboursOf(routes);
  /** @type {Map<string, number>} */
  const rank = new Map();
  const number = (/** @type {Place[]} */ column) => {
    for (const [at, { id }] of column.entries()) rank.set(id, (at + 0.5) / column.length);
  };
  columns.forEach(number);
  for (let round = 0; round < ROUNDS; round++) {
    for (const column of round % 2 === 0 ? columns : columns.toReversed()) {
      const wanted = new Map(column.map(({ id }) => {
        const near = (neighbours.get(id) ?? []).map((other) => rank.get(other) ?? 0);
        return [
          id,
          near.length === 0 ? rank.get(id) ?? 0 : near.reduce((sum, at) => sum + at, 0) / near.length,
        ];
      }));
      column.sort((a, b) => (wanted.get(a.id) ?? 0) - (wanted.get(b.id) ?? 0));
      number(column);
    }
  }
  return columns;
}

/**
 * Gives each place its height on the map: near its neighbours, without overlaps.
 *
 * @param {readonly Place[][]} columns
 * @param {ReadonlyMap<string, readonly string[]>} neighbours
 * @returns {number} The height of all.
 */
function spread(columns, neighbours) {
  const heightOf = (/** @type {readonly Place[]} */ column) =>
    column.reduce((sum, { height }) => sum + height, 0);
  const total = Math.max(0, ...columns.map(heightOf));
  const all = new Map(columns.flat().map((place) => [place.id, place]));
  for (const column of columns) {
    let top = (total - heightOf(column)) / 2;
    for (const place of column) {
      place.y = top + place.height / 2;
      top += place.height;
    }
  }
  for (let round = 0; round < ROUNDS; round++) {
    for (const column of round % 2 === 0 ? columns : columns.toReversed()) {
      for (const place of column) {
        const near = (neighbours.get(place.id) ?? []).map((id) => all.get(id)?.y ?? 0);
        if (near.length > 0) place.y = near.reduce((sum, y) => sum + y, 0) / near.length;
      }
      let top = 0;
      for (const place of column) {
        place.y = Math.max(place.y, top + place.height / 2);
        top = place.y + place.height / 2;
      }
      let bottom = total;
      for (const place of column.toReversed()) {
        place.y = Math.min(place.y, bottom - place.height / 2);
        bottom = place.y - place.height / 2;
      }
    }
  }
  return total;
}
