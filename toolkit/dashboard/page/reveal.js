/**
 * Brings a panel that the user has opened into view.
 *
 * @module
 */

/**
 * Scrolls to a panel, unless it begins in the upper half of the window.
 *
 * @param {Element | null | undefined} panel
 */
export function reveal(panel) {
  const { top = 0 } = panel?.getBoundingClientRect() ?? {};
  if (top < 0 || top > innerHeight / 2) panel?.scrollIntoView();
}
