/**
 * The list of services.
 *
 * @module
 */

import { Spark } from "./charts.js";
import { covered, duration, number, percent } from "./format.js";
import { Dots } from "./map.js";
import { html } from "./preact.js";
import { deliveriesOf, nodesOf, pointsOf, prefixIn, summary, withoutPrefix, workOf } from "./state.js";
import { Table } from "./table.js";

/** @import { State } from "./state.js" */

/** @param {{ state: State }} props */
export function Services({ state }) {
  const { services } = state;
  const period = covered(state.history);
  const hasOwners = services.some(({ metadata }) => metadata.owner);
  return html`
    <section class="panel">
      <${Table} columns=${[
        "Service",
        "Version",
        "Nodes",
        [`Last ${period}`, "wide"],
        ["Calls", "number"],
        ["Events", "number wide"],
        ["Median", "number wide"],
        ["Slowest 1%", "number wide"],
        ["Failed", "number"],
        hasOwners && ["Owner", "wide"],
      ]}>
        ${services.map(({ name, versions, metadata }) => {
          const points = workOf(state, name);
          const { share, p50, p99 } = summary(points);
          const { rate } = summary(pointsOf(state, name));
          const events = summary(deliveriesOf(state, name));
          return html`
            <tr key=${name}>
              <td><a class="row" href=${`#/services/${name}`}><span>${prefixIn(
                state,
                name,
              )}</span>${withoutPrefix(state, name)}</a></td>
              <td>${versions.join(", ")}</td>
              <td><${Dots} nodes=${nodesOf(state, name)} /></td>
              <td class="wide"><${Spark} points=${points} label="Calls and events a second" /></td>
              <td class="number">${number(rate)}/s</td>
              <td class="number wide">${number(events.rate)}/s</td>
              <td class="number wide">${duration(p50)}</td>
              <td class="number wide">${duration(p99)}</td>
              <td class=${`number ${share >= 0.01 ? "broken" : ""}`}>${percent(share)}</td>
              ${hasOwners && html`<td class="wide">${metadata.owner}</td>`}
            </tr>
          `;
        })}
      <//>
      ${services.length === 0 && html`<p class="empty">No service is running here.</p>`}
    </section>
  `;
}
