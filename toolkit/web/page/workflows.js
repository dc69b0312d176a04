/**
 * Workflows, and the list of their runs.
 *
 * @module
 */

import { useAsked } from "./asked.js";
import { date, period } from "./format.js";
import { html, useState } from "./preact.js";
import { awaited, Run, stateTag } from "./run.js";

/** @import { RunPage } from "../../../os/workflow/inspect/messages.ts" */
/** @import { WorkflowOverview } from "../../inspect/workflows.ts" */

const STATES = ["running", "waiting", "undoing", "blocked", "done", "failed", "canceled"];

/** @param {string[]} words */
const linkTo = (...words) => `#/workflows/${words.map(encodeURIComponent).join("/")}`;
/** A node stops counting at 1000. */
const counted = (/** @type {number | undefined} */ runs) => runs === 1_000 ? "1000+" : runs;

/** @param {{ route: string[] }} props `route`: service, workflow and id, as far as they are chosen. */
export function Workflows({ route: [service, workflow, id] }) {
  if (!service || !workflow || !id) return html`<${Overview} service=${service} workflow=${workflow} />`;
  return html`
    <p><a href=${linkTo(service, workflow)}>← Runs of ${service} ${workflow}</a></p>
    <${Run} key=${linkTo(service, workflow, id)} names=${{ service, workflow, id }} />
  `;
}

/** @param {{ service?: string, workflow?: string }} wanted */
function Overview(wanted) {
  /** @type {{ value?: WorkflowOverview[], error?: string }} */
  const { value: all, error } = useAsked("/-/workflows");
  if (!all?.length) {
    const text = error ?? (all ? "No service has a method with @Workflow." : "Looking for workflows…");
    return html`
      <section class="panel">
        <header>
          <h2>Runs</h2>
        </header>
        <p class="empty">${text}</p>
      </section>
    `;
  }
  const chosen =
    all.find(({ service, workflow }) => service === wanted.service && workflow === wanted.workflow) ?? all[0];
  return html`
    <section class="panel">
      <table>
        <thead>
          <tr>
            <th>Workflow</th>
            <th class="number">Version</th>
            <th class="number">Blocked</th>
            <th class="number">Oldest due</th>
          </tr>
        </thead>
        <tbody>${all.map((one) => workflowRow(one, one === chosen))}</tbody>
      </table>
    </section>
    ${chosen && html`<${Runs} key=${linkTo(chosen.service, chosen.workflow)} ...${chosen} />`}
  `;
}

/**
 * @param {WorkflowOverview} overview
 * @param {boolean} isChosen
 */
function workflowRow({ service, workflow, version, blocked, overdue, newer, error }, isChosen) {
  const problem = error ?? (newer ? `Runs that wait for a higher version: ${counted(newer)}` : "");
  return html`
    <tr class=${isChosen ? "chosen" : ""}>
      <td>
        <a class="row" href=${linkTo(service, workflow)}><span>${service}</span> ${workflow}</a>
        <small class="broken">${problem}</small>
      </td>
      <td class="number">${version}</td>
      <td class=${`number ${blocked ? "broken" : ""}`}>${counted(blocked)}</td>
      <td class="number">${overdue ? period(overdue) : "–"}</td>
    </tr>
  `;
}

/** @param {{ service: string, workflow: string }} props */
function Runs({ service, workflow }) {
  const [filter, setFilter] = useState({});
  const [cursors, setCursors] = useState(/** @type {string[]} */ ([]));
  /** @type {{ value?: RunPage, error?: string }} */
  const { value: page, error } = useAsked("/-/runs", {
    service,
    workflow,
    action: "list",
    ...filter,
    after: cursors.at(-1),
  });
  const { runs = [], next } = page ?? {};
  const onInput = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    setFilter({ ...filter, [target.name]: target.value || undefined });
    setCursors([]);
  };
  const rows = runs.map(({ id, state, started, reason, open }) => {
    const details = reason ?? open.map((task) => `${task.name}: ${awaited(task)}`).join("; ");
    return html`
      <tr key=${id}>
        <td><a class="row" href=${linkTo(service, workflow, id)}>${id}</a></td>
        <td>${stateTag(state)}</td>
        <td class="time">${date(started)}</td>
        <td class="wide">${details}</td>
      </tr>
    `;
  });
  const none = error ?? (page ? `No run is found${next ? " so far" : ""}.` : "Looking for runs…");
  const back = () => setCursors(cursors.slice(0, -1));
  const forward = () => next && next !== cursors.at(-1) && setCursors([...cursors, next]);
  return html`
    <section class="panel runs">
      <header class="filters" onInput=${onInput}>
        <input type="search" name="prefix" aria-label="Beginning of the id" placeholder="Id, or its beginning" />
        <select name="state" aria-label="State">
          <option value="">all states</option>
          ${STATES.map((state) => html`<option>${state}</option>`)}
        </select>
      </header>
      ${rows.length === 0 ? html`<p class="empty">${none}</p>` : html`
        <table>
          <thead>
            <tr>
              <th>Run</th>
              <th>State</th>
              <th>Started</th>
              <th class="wide">Details</th>
            </tr>
          </thead>
          <tbody>${rows}</tbody>
        </table>
      `}
      <div class="actions">
        ${cursors.length > 0 && html`<button type="button" onClick=${back}>Back</button>`}
        ${next && html`<button type="button" onClick=${forward}>Further runs</button>`}
      </div>
    </section>
  `;
}
