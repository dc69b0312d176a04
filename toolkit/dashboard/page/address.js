/**
 * The page's address, such as `#/calls/ID?show=failed`. It holds the filters, so that Back and a link keep them.
 *
 * @module
 */

import { useState } from "./preact.js";

/** @typedef {Readonly<Record<string, string | undefined>>} Filters */

/** Returns the segments of the address's path, and its filters. */
export function readAddress() {
  const [, path, query] = /** @type {string[]} */ (/^#?\/?([^?]*)(.*)/.exec(location.hash));
  const filters = /** @type {Filters} */ (Object.fromEntries(new URLSearchParams(query)));
  return { segments: path.split("/").map(decodeSegment), filters };
}

/** @param {string} segment */
function decodeSegment(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment; // It has a stray `%`.
  }
}

/**
 * Returns the query of a URL with its `?`, without the empty values.
 *
 * @param {Filters} filters
 */
export function queryOf(filters) {
  const entries = /** @type {string[][]} */ (Object.entries(filters).filter(([, value]) => value));
  return entries.length === 0 ? "" : `?${new URLSearchParams(entries)}`;
}

/**
 * Returns the link to a page.
 *
 * @param {readonly (string | undefined)[]} segments
 * @param {Filters} [filters]
 */
export function linkTo(segments, filters = {}) {
  const path = segments.filter((segment) => segment !== undefined).map(encodeURIComponent).join("/");
  return `#/${path}${queryOf(filters)}`;
}

/**
 * A hook that returns the filters of the address, and a function that changes some of them. An empty value removes its
 * filter. A change adds no entry to the browser's history, because Back would otherwise undo single keys.
 *
 * @returns {[Filters, (changes: Filters) => void]}
 */
export function useFilters() {
  const [, render] = useState({});
  const setFilters = (/** @type {Filters} */ changes) => {
    const { segments, filters } = readAddress();
    history.replaceState(history.state, "", linkTo(segments, { ...filters, ...changes }));
    render({});
  };
  return [readAddress().filters, setFilters];
}
