/**
 * State that outlasts its component, so that Back returns to a form as it was. It ends with a reload.
 *
 * @module
 */

import { useState } from "./preact.js";

/** @type {Map<string, any>} */
const valuesByKey = new Map();

/**
 * A hook like `useState`, whose value belongs to a key.
 *
 * @template T
 * @param {string} key Unique in the dashboard.
 * @param {T} initial
 * @returns {[T, (next: T | ((before: T) => T)) => void]}
 */
export function useKeptState(key, initial) {
  const [, render] = useState({});
  const read = () => valuesByKey.has(key) ? valuesByKey.get(key) : initial;
  return [read(), (next) => {
    valuesByKey.set(key, next instanceof Function ? next(read()) : next);
    render({});
  }];
}
