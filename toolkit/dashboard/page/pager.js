/**
 * Turns the pages of a long list.
 *
 * @module
 */

import { linkTo, readAddress } from "./address.js";
import { ActionButton } from "./buttons.js";
import { html } from "./preact.js";

/**
 * The buttons below a list. They keep the page's cursor in a filter of the address, and the cursors of the pages before it
 * in the browser's history.
 *
 * @param {object} props
 * @param {string} props.name The name of the filter.
 * @param {string | undefined} props.next The cursor of the next page, if there is one.
 * @param {string} props.label The label of the button that leads to the next page.
 * @param {unknown} [props.children] What this page shows of the list, such as `50 of 151`.
 */
export function Pager({ name, next, label, children }) {
  const { segments, filters } = readAddress();
  const cursor = filters[name];
  /** @type {(string | undefined)[]} */
  const earlierCursors = cursor && history.state?.[name] || [];
  const turnTo = (/** @type {(string | undefined)[]} */ cursors) => (/** @type {Event} */ event) => {
    const link = linkTo(segments, { ...readAddress().filters, [name]: cursors.at(-1) });
    history.pushState({ ...history.state, [name]: cursors.slice(0, -1) }, "", link);
    /** @type {Element} */ (event.target).closest(".panel")?.scrollIntoView();
    dispatchEvent(new Event("hashchange"));
  };
  return Boolean(cursor || next) && html`
    <div class="actions pager">
      <${ActionButton} disabled=${!cursor} action=${turnTo(earlierCursors)}>Back<//>
      <${ActionButton} disabled=${!next || next === cursor}
        action=${turnTo([...earlierCursors, cursor, next])}>${label}<//>
      <small>${children}</small>
    </div>
  `;
}
