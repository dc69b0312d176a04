/**
 * Arranges the services on the map in columns, with callers to the left of the services that they call. An edge that
 * spans several columns gets an empty slot (a lane) in each column between, so that no line runs through a service.
 *
 * The algorithm is that of Sugiyama, Tagawa and Toda: assign layers by the longest path, and then order each layer for
 * few crossings.
 *
 * @module
 */

/** @import { Edge } from "../internal/model.ts" */

/** The number of passes for ordering the columns, and for moving each box towards its neighbours. */
const LAYOUT_PASSES = 8;

/**
 * @typedef {{ id: string, column: number, y: number, height: number, isLane: boolean }} Place
 * @typedef {{ edge: Edge, path: readonly string[] }} Route `path` has the IDs of the services and lanes that the edge
 *   passes through.
 */

/**
 * @param {readonly Edge[]} edges
 * @param {{ readonly node: number, readonly lane: number }} heights The heights of a service and of a lane, including
 *   the gap to the next.
 * @returns {{ places: ReadonlyMap<string, Place>, routes: readonly Route[], columns: number, height: number }} The
 *   layout. `y` is the vertical centre of a service or a lane.
 */
export function layOutMap(edges, heights) {
  const ids = [...new Set(edges.flatMap(({ from, to }) => [from, to]))].sort();
  const layersById = layersOf(ids, edges);
  /** @type {Map<string, Place>} */
  const placesById = new Map(
    ids.map((id) => [id, { id, column: layersById.get(id) ?? 0, y: 0, height: heights.node, isLane: false }]),
  );
  const routes = edges.map((edge, at) => {
    const [from, to] = [layersById.get(edge.from) ?? 0, layersById.get(edge.to) ?? 0];
    const path = [edge.from];
    const columnStep = from < to ? 1 : -1;
    for (let column = from + columnStep; from !== to && column !== to; column += columnStep) {
      const id = `${at}:${column}`;
      placesById.set(id, { id, column, y: 0, height: heights.lane, isLane: true });
      path.push(id);
    }
    return { edge, path: [...path, edge.to] };
  });
  const columns = orderedColumns(placesById, routes);
  const height = assignVerticalPositions(columns, neighboursOf(routes));
  return { places: placesById, routes, columns: columns.length, height };
}

/**
 * Returns the column of each service: one to the right of its rightmost caller. Calls that close a cycle are ignored.
 *
 * @param {readonly string[]} ids
 * @param {readonly Edge[]} edges
 */
function layersOf(ids, edges) {
  const edgesByCaller = Map.groupBy(edges, ({ from }) => from);
  const hasOutside = edgesByCaller.has("");
  /** @type {Map<string, number>} */
  const layersById = new Map();
  /** @type {Set<string>} */
  const ancestorIds = new Set();
  /** @type {string[]} */
  const visitOrder = [];
  /** @type {Set<Edge>} */
  const backEdges = new Set();
  const visitService = (/** @type {string} */ id) => {
    if (layersById.has(id)) return;
    // The first column is reserved for callers from outside the services.
    layersById.set(id, id !== "" && hasOutside ? 1 : 0);
    ancestorIds.add(id);
    for (const edge of edgesByCaller.get(id) ?? []) {
      if (ancestorIds.has(edge.to)) backEdges.add(edge);
      else visitService(edge.to);
    }
    ancestorIds.delete(id);
    visitOrder.unshift(id);
  };
  const calledIds = new Set(edges.map(({ to }) => to));
  for (const id of ids) if (!calledIds.has(id)) visitService(id);
  for (const id of ids) visitService(id);
  for (const id of visitOrder) {
    for (const edge of edgesByCaller.get(id) ?? []) {
      if (!backEdges.has(edge)) {
        layersById.set(edge.to, Math.max(layersById.get(edge.to) ?? 0, (layersById.get(id) ?? 0) + 1));
      }
    }
  }
  return layersById;
}

/** @param {readonly Route[]} routes */
function neighboursOf(routes) {
  /** @type {Map<string, string[]>} */
  const neighboursById = new Map();
  for (const { path } of routes) {
    for (const [at, id] of path.entries()) {
      const nextId = path[at + 1];
      if (nextId === undefined) continue;
      neighboursById.set(id, [...neighboursById.get(id) ?? [], nextId]);
      neighboursById.set(nextId, [...neighboursById.get(nextId) ?? [], id]);
    }
  }
  return neighboursById;
}

/**
 * Orders the services and lanes in each column for few crossings, by putting each as near as possible to its
 * neighbours.
 *
 * @param {ReadonlyMap<string, Place>} places
 * @param {readonly Route[]} routes
 */
function orderedColumns(places, routes) {
  const columns = [...Map.groupBy(places.values(), ({ column }) => column)]
    .sort(([a], [b]) => a - b).map(([, column]) => column);
  const neighboursById = neighboursOf(routes);
  /** @type {Map<string, number>} */
  const rankById = new Map();
  const assignRanks = (/** @type {Place[]} */ column) => {
    for (const [at, { id }] of column.entries()) rankById.set(id, (at + 0.5) / column.length);
  };
  columns.forEach(assignRanks);
  for (let round = 0; round < LAYOUT_PASSES; round++) {
    for (const column of round % 2 === 0 ? columns : columns.toReversed()) {
      const targetRanks = new Map(column.map(({ id }) => {
        const neighbourPositions = (neighboursById.get(id) ?? []).map((other) => rankById.get(other) ?? 0);
        return [
          id,
          neighbourPositions.length === 0
            ? rankById.get(id) ?? 0
            : neighbourPositions.reduce((sum, at) => sum + at, 0) / neighbourPositions.length,
        ];
      }));
      column.sort((a, b) => (targetRanks.get(a.id) ?? 0) - (targetRanks.get(b.id) ?? 0));
      assignRanks(column);
    }
  }
  return columns;
}

/**
 * Sets the vertical position of each service and lane: near its neighbours, and without overlaps.
 *
 * @param {readonly Place[][]} columns
 * @param {ReadonlyMap<string, readonly string[]>} neighbours
 * @returns {number} The total height of the map.
 */
function assignVerticalPositions(columns, neighbours) {
  const heightOf = (/** @type {readonly Place[]} */ column) =>
    column.reduce((sum, { height }) => sum + height, 0);
  const totalHeight = Math.max(0, ...columns.map(heightOf));
  const placesById = new Map(columns.flat().map((place) => [place.id, place]));
  for (const column of columns) {
    let top = (totalHeight - heightOf(column)) / 2;
    for (const place of column) {
      place.y = top + place.height / 2;
      top += place.height;
    }
  }
  for (let round = 0; round < LAYOUT_PASSES; round++) {
    for (const column of round % 2 === 0 ? columns : columns.toReversed()) {
      for (const place of column) {
        const neighbourPositions = (neighbours.get(place.id) ?? []).map((id) => placesById.get(id)?.y ?? 0);
        if (neighbourPositions.length > 0) {
          place.y = neighbourPositions.reduce((sum, y) => sum + y, 0) / neighbourPositions.length;
        }
      }
      let top = 0;
      for (const place of column) {
        place.y = Math.max(place.y, top + place.height / 2);
        top = place.y + place.height / 2;
      }
      let bottom = totalHeight;
      for (const place of column.toReversed()) {
        place.y = Math.min(place.y, bottom - place.height / 2);
        bottom = place.y - place.height / 2;
      }
    }
  }
  return totalHeight;
}
