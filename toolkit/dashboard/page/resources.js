/**
 * The panel with the resources of a service: settings and who set each, locks and their holders, buckets.
 *
 * @module
 */

import { html, useEffect, useState } from "./preact.js";

/** @import { Usage } from "../model.ts" */

/** Pause between two reads, in ms. Each makes a node ask its stores. */
const PAUSE = 3_000;

/** @param {{ name: string, listed: readonly string[] }} props `listed`: the names, which every caller may see. */
export function Resources({ name, listed }) {
  const [usages, setUsages] = useState(/** @type {readonly Usage[]} */ ([]));
  useEffect(() => {
    let isOpen = true;
    (async () => {
      while (isOpen) {
        const found = await fetch(`-/resources?name=${encodeURIComponent(name)}`).then((response) =>
          response.json()
        ).catch(() => {});
        if (isOpen) setUsages(Array.isArray(found) ? found : []);
        await new Promise((resolve) => setTimeout(resolve, PAUSE));
      }
    })();
    return () => isOpen = false;
  }, [name]);
  const shown = usages.filter(({ resources, error }) =>
    resources.length > 0 || error !== undefined && listed.length > 0
  );
  return shown.map(({ version, node, resources, error }) =>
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
