/**
 * Pauses the page while the user points at a list, so that no row moves away under the pointer. A list asks for that
 * with the class `pauses`.
 *
 * @module
 */

import { useRef } from "./preact.js";

/** Whether the pointer or the keyboard's focus is in a list that pauses the page. */
export function isPaused() {
  return document.querySelector(".pauses:is(:hover, :has(:focus-visible))") !== null;
}

/**
 * A hook that returns the value, or, while the page is paused, the value from before the pause.
 *
 * @template T
 * @param {T} value
 */
export function useUnlessPaused(value) {
  const shown = useRef(value);
  if (!isPaused()) shown.current = value;
  return shown.current;
}
