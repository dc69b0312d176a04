/**
 * The input, outputs, signals, errors and result of a run. They are read only on request, because they may be large or private.
 *
 * @module
 */

import { requestJson } from "./asked.js";
import { ActionButton } from "./buttons.js";
import { HighlightedJson } from "./call_panel.js";
import { html, useState } from "./preact.js";

/** @import { RunValue } from "../../../os/workflow/inspect/values.ts" */
/** @typedef {Omit<RunValue, "value"> & { text?: string }} ShownValue */

/** @param {{ names: object }} props */
export function RunValues({ names }) {
  const [{ value: values, error }, setResult] = useState(
    /** @type {{ value?: unknown, error?: string }} */ ({}),
  );
  const readValues = async () => setResult(await requestJson("-/runs", { ...names, action: "values" }));
  const rows = /** @type {ShownValue[] | undefined} */ (values)?.map(({ kind, signal, type, name, text }) =>
    html`
      <dt>${[kind, signal, name && `of ${type} ${name}`].filter(Boolean).join(" ")}</dt>
      <dd>${text === undefined ? "none" : html`<${HighlightedJson} text=${text} />`}</dd>
    `
  );
  return html`
    <section class="panel run">
      <header>
        <h2>Values</h2>
        <${ActionButton} action=${readValues}>${rows ? "Read again" : "Show values"}<//>
      </header>
      ${error && html`<p class="empty broken" role="alert">${error}</p>`}
      ${rows && html`<dl class="run-values">${rows}</dl>`}
    </section>
  `;
}
