/**
 * The tables of the pages.
 *
 * @module
 */

import { html } from "./preact.js";

/**
 * Shows its children as the rows of a table. A column is a heading, a heading with its classes, or `false` to leave it out.
 *
 * @param {{ columns: (string | [heading: unknown, classes?: string] | false)[], children: unknown }} props
 */
export function Table({ columns, children, ...attributes }) {
  const headings = columns.filter((column) => column !== false).map((column) => {
    const [heading, classes] = typeof column === "string" ? [column] : column;
    return html`<th class=${classes}>${heading}</th>`;
  });
  return html`
    <table ...${attributes}>
      <thead>
        <tr>${headings}</tr>
      </thead>
      <tbody>${children}</tbody>
    </table>
  `;
}

/**
 * Lets a name wrap after its dots, instead of within a word.
 *
 * @param {string} text
 */
export function withWrapPoints(text) {
  return text.split(/(?<=\.)/).map((part) => html`${part}<wbr />`);
}

/** A text is folded if it has more characters than this. */
const MAX_UNFOLDED_LENGTH = 80;

/**
 * Shows a text in a cell. A long text is folded into one line, which shows `summary` or else its beginning.
 *
 * @param {{ text: string, summary?: string, onToggle?: () => void }} props
 */
export function FoldedText({ text, summary = text, onToggle }) {
  if (text.length <= MAX_UNFOLDED_LENGTH) return html`<span> ${text}</span>`;
  return html`
    <details onToggle=${onToggle}>
      <summary>${summary}</summary>
      <pre>${text}</pre>
    </details>
  `;
}
