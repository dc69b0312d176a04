/**
 * The panel that shows a service's resources: settings and who set them, locks and their holders, and buckets.
 *
 * @module
 */

import { queryOf } from "./address.js";
import { useRequest } from "./asked.js";
import { html } from "./preact.js";

/** @import { Usage } from "../internal/model.ts" */

/**
 * @param {{ name: string, listed: readonly string[] }} props `listed` has the names of the service's resources, which
 *   any caller may see.
 */
export function Resources({ name, listed }) {
  /** @type {{ value?: readonly Usage[] }} */
  const { value: usages = [] } = useRequest(`-/resources${queryOf({ name })}`);
  const shownUsages = usages.filter(({ resources, error }) =>
    resources.length > 0 || error !== undefined && listed.length > 0
  );
  return shownUsages.map(({ version, node, resources, error }) =>
    html`
      <section key=${version} class="panel resources">
        <header>
          <h2>Resources${usages.length > 1 && ` of ${version}`}</h2>
          ${node !== undefined &&
            html`<small title=${node}>on node ${node.replace(`${name}-`, "").slice(0, 8)}</small>`}
        </header>
        ${error === undefined
          ? html`<table>${resources.map(rowsOf)}</table>`
          : html`<p class="empty">${listed.join(", ")}. ${error}</p>`}
      </section>
    `
  );
}

/** @param {Usage["resources"][number]} resource */
function rowsOf({ name, problem, facts }) {
  return html`
    <tbody>
      <tr>
        <th scope="rowgroup">${name}</th>
        <td class=${problem === undefined ? "ready" : "broken"}>${problem === undefined
          ? "ready"
          : `not ready: ${problem}`}</td>
      </tr>
      ${facts.map(({ name, value, note }) =>
        html`
          <tr>
            <td>${name}</td>
            <td><code>${value}</code>${note !== undefined && html`<small>${note}</small>`}</td>
          </tr>
        `
      )}
    </tbody>
  `;
}
