/**
 * The controls that filter a list. Each sets the filter of its `name` in the page's address.
 *
 * @module
 */

import { html } from "./preact.js";

/** @import { Filters } from "./address.js" */
/** @import { State } from "./state.js" */

/** @typedef {{ name: string, label: string, filters: Filters, onChange: (changes: Filters) => void }} FilterProps */
/** @typedef {readonly (readonly [value: string, label: string])[]} Options */

/** @param {FilterProps & { hint?: string }} props */
export function TextFilter({ name, label, hint = label, filters, onChange }) {
  return html`
    <input type="search" name=${name} aria-label=${label} placeholder=${hint} value=${filters[name] ?? ""}
      onInput=${(/** @type {any} */ { target }) => onChange({ [name]: target.value })} />
  `;
}

/** @param {FilterProps & { options: Options }} props */
export function SelectFilter({ name, label, options, filters, onChange }) {
  return html`
    <select name=${name} aria-label=${label} value=${filters[name] ?? ""}
      onChange=${(/** @type {any} */ { target }) => onChange({ [name]: target.value })}>
      ${options.map(([value, text]) => html`<option key=${value} value=${value}>${text}</option>`)}
    </select>
  `;
}

/** @param {FilterProps & { options: Options }} props */
export function ChoiceFilter({ name, label, options, filters, onChange }) {
  return html`
    <div class="choice" role="group" aria-label=${label}>
      ${options.map(([value, text]) =>
        html`
          <button type="button" aria-pressed=${value === (filters[name] ?? "")}
            onClick=${() => onChange({ [name]: value })}>${text}</button>
        `
      )}
    </div>
  `;
}

/**
 * Chooses one service or all. The selected service is in the list even while it has no node.
 *
 * @param {Pick<FilterProps, "filters" | "onChange"> & { state: State }} props
 */
export function ServiceFilter({ state, ...props }) {
  const names = new Set(["", ...state.services.map(({ name }) => name), props.filters.service ?? ""]);
  const options = Array.from(names, (name) => [name, name || "all services"]);
  return html`<${SelectFilter} name="service" label="Service" options=${options} ...${props} />`;
}
