/**
 * The list of services.
 *
 * @module
 */

import { Sparkline } from "./charts.js";
import { formatCoveredTime, formatDuration, formatNumber, formatPercent } from "./format.js";
import { NodeDots, outageOf } from "./map.js";
import { html } from "./preact.js";
import {
  callsAndDeliveriesOf,
  deliveriesOf,
  nodesOf,
  pointsOf,
  prefixIn,
  summarizePoints,
  withoutPrefix,
} from "./state.js";
import { Table } from "./table.js";

/** @import { State } from "./state.js" */

/** @param {{ state: State }} props */
export function Services({ state }) {
  const { services } = state;
  const periodText = formatCoveredTime(state.history);
  const hasOwners = services.some(({ metadata }) => metadata.owner);
  return html`
    <section class="panel">
      <${Table} columns=${[
        "Service",
        "Version",
        "Nodes",
        [`Last ${periodText}`, "wide"],
        ["Calls", "number"],
        ["Events", "number wide"],
        ["Median", "number wide"],
        ["Slowest 1%", "number wide"],
        ["Failed", "number"],
        hasOwners && ["Owner", "wide"],
      ]}>
        ${services.map(({ name, versions, metadata }) => {
          const points = callsAndDeliveriesOf(state, name);
          const { share, p50, p99 } = summarizePoints(points);
          const { rate } = summarizePoints(pointsOf(state, name));
          const events = summarizePoints(deliveriesOf(state, name));
          const nodes = nodesOf(state, name);
          const outage = outageOf(nodes);
          // Show no figures of a service that is down, because they are from before its outage.
          const figure = (/** @type {string} */ text) => outage === undefined ? text : "–";
          return html`
            <tr key=${name} class=${outage === undefined ? "" : "outage"}>
              <td><a class="row" href=${`#/services/${name}`}><span>${prefixIn(
                state,
                name,
              )}</span>${withoutPrefix(state, name)}</a></td>
              <td>${versions.join(", ")}</td>
              <td>${outage === undefined
                ? html`<${NodeDots} nodes=${nodes} />`
                : html`<em>${outage}</em>`}</td>
              <td class="wide"><${Sparkline} points=${points} label="Calls and events a second" /></td>
              <td class="number">${figure(`${formatNumber(rate)}/s`)}</td>
              <td class="number wide">${figure(`${formatNumber(events.rate)}/s`)}</td>
              <td class="number wide">${figure(formatDuration(p50))}</td>
              <td class="number wide">${figure(formatDuration(p99))}</td>
              <td class=${`number ${share >= 0.01 ? "broken" : ""}`}>${figure(formatPercent(share))}</td>
              ${hasOwners && html`<td class="wide">${metadata.owner}</td>`}
            </tr>
          `;
        })}
      <//>
      ${services.length === 0 && html`<p class="empty">No service is running here.</p>`}
    </section>
  `;
}
