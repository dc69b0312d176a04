/**
 * Shows output that grows, such as a stream or a log.
 *
 * @module
 */

import { useLayoutEffect, useRef, useState } from "./preact.js";

/** A box counts as scrolled to its end within this distance, in px, because a zoomed page has fractions. */
const END_TOLERANCE = 2;

/**
 * A hook for a box that follows the end of its content, unless the user has scrolled up. It returns the content to
 * show, and the properties of the box.
 *
 * @template T
 * @param {T} content
 * @param {object} options
 * @param {boolean} options.isSliding Whether new content pushes old content out. The box then keeps its content until
 *   the user returns to the end, because the lines would move while they are read.
 * @param {boolean} [options.showsStart] Whether the box goes to the start of new content instead.
 */
export function useTail(content, { isSliding, showsStart = false }) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const shown = useRef(content);
  const [, render] = useState({});
  const isAtEnd = (box = ref.current) =>
    box === null || box.scrollHeight - box.scrollTop - box.clientHeight <= END_TOLERANCE;
  // Measure before the new content is in the box.
  const follows = isAtEnd();
  if (follows || !isSliding) shown.current = content;
  useLayoutEffect(() => {
    if (follows) ref.current?.scrollTo(0, showsStart ? 0 : ref.current.scrollHeight);
  }, [shown.current, showsStart]);
  const onScroll = () => {
    if (shown.current !== content && isAtEnd()) render({});
  };
  return { shown: shown.current, box: { ref, onScroll } };
}
