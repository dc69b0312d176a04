/**
 * The Workflows page: lists the workflows and their runs.
 *
 * @module
 */

import { useRequest } from "./asked.js";
import { BULK_ACTION_LABELS, BulkActionDialog } from "./bulk.js";
import { formatDateTime, formatLongDuration } from "./format.js";
import { html, useState } from "./preact.js";
import { describeWait, Run, stateTag, workflowLinkOf } from "./run.js";
import { Table } from "./table.js";

/** @import { FailureGroup, RunCriteria, RunPage } from "../../../os/workflow/inspect/messages.ts" */
/** @import { BulkAction } from "./bulk.js" */
/** @import { WorkflowOverview } from "../../inspect/workflows.ts" */

const RUN_STATES = ["running", "waiting", "undoing", "blocked", "done", "failed", "canceled"];

/** Formats a count of runs. A node stops counting at 1000, so that value is shown as `1000+`. */
const formatRunCount = (/** @type {number | undefined} */ runs) => runs === 1_000 ? "1000+" : runs;

/**
 * @param {{ route: string[] }} props `route` has the service, the workflow, the run's ID and its account, as far as the
 *   user has selected them.
 */
export function Workflows({ route: [service, workflow, id, account] }) {
  if (!service || !workflow || !id) return html`<${WorkflowList} service=${service} workflow=${workflow} />`;
  return html`
    <p><a href=${workflowLinkOf(service, workflow)}>← Runs of ${service} ${workflow}</a></p>
    <${Run} key=${workflowLinkOf(service, workflow, id, account)} names=${{
      service,
      workflow,
      id,
      account,
    }} />
  `;
}

/** @param {{ service?: string, workflow?: string }} selection */
function WorkflowList(selection) {
  /** @type {{ value?: WorkflowOverview[], error?: string, refresh: () => void }} */
  const { value: overviews, error, refresh } = useRequest("-/workflows");
  if (!overviews?.length) {
    const emptyListText = error ??
      (overviews ? "No service has a method with @Workflow." : "Looking for workflows…");
    return html`
      <section class="panel">
        <header>
          <h2>Runs</h2>
        </header>
        <p class="empty">${emptyListText}</p>
      </section>
    `;
  }
  const selectedOverview =
    overviews.find(({ service, workflow }) =>
      service === selection.service && workflow === selection.workflow
    ) ?? overviews[0];
  return html`
    <section class="panel">
      <${Table} columns=${[
        "Workflow",
        ["Version", "number"],
        ["Blocked", "number"],
        ["Failed", "number"],
        ["Oldest due", "number"],
      ]}>
        ${overviews.map((overview) => workflowRow(overview, overview === selectedOverview))}
      <//>
    </section>
    ${selectedOverview &&
      html`<${Runs} key=${
        workflowLinkOf(selectedOverview.service, selectedOverview.workflow)
      } overview=${selectedOverview} recount=${refresh} />`}
  `;
}

/**
 * @param {WorkflowOverview} overview
 * @param {boolean} isChosen
 */
function workflowRow(overview, isChosen) {
  const { service, workflow, version, blocked, failed, hasMoreFailed, overdue, newer, error } = overview;
  const problem = error ??
    (newer ? `Runs that wait for a higher version: ${formatRunCount(newer)}` : overview.uncounted);
  return html`
    <tr class=${isChosen ? "chosen" : ""}>
      <td>
        <a class="row" href=${workflowLinkOf(service, workflow)}><span>${service}</span> ${workflow}</a>
        <small class="broken">${problem}</small>
      </td>
      <td class="number">${version}</td>
      <td class=${`number ${blocked ? "broken" : ""}`}>${formatRunCount(blocked)}</td>
      <td class="number">${failed}${hasMoreFailed && "+"}</td>
      <td class="number">${overdue ? formatLongDuration(overdue) : "–"}</td>
    </tr>
  `;
}

/**
 * @param {WorkflowOverview} overview
 * @param {(filter: RunCriteria, action?: BulkAction) => void} applyFilter
 */
function failureGroupsPanel({ service, failed = 0, failures = [] }, applyFilter) {
  const unlistedCount = failures.reduce((sum, { count }) => sum - count, failed);
  const renderGroupRow = (
    /** @type {FailureGroup} */ { group, step, error, count, latest, isFault, parent, hasUndone },
  ) => {
    /** @type {RunCriteria} */
    const filter = group === undefined ? { state: "failed", step } : { state: "failed", group };
    return html`
      <li>
        <b class=${`number ${isFault ? "broken" : ""}`}>${count}</b>
        <p>${error}<small>In ${step === undefined
          ? "the method"
          : `the step ${step}`}, last at ${formatDateTime(
            latest,
          )}</small></p>
        <div class="actions">
          <button type="button" onClick=${() => applyFilter(filter)}>List</button>
          ${hasUndone
            ? html`<small>Undone, so they cannot be retried</small>`
            : parent === undefined
            ? html`<button type="button" onClick=${() => applyFilter(filter, "retry")}>Retry…</button>`
            : html`<a href=${workflowLinkOf(service, parent)}>Retry their parents</a>`}
        </div>
      </li>
    `;
  };
  return failures.length > 0 && html`
    <section class="panel failures">
      <header>
        <h2>Failed runs</h2>
        <small>${unlistedCount > 0 && `${unlistedCount} more are in further groups`}</small>
      </header>
      <ul>${failures.map(renderGroupRow)}</ul>
    </section>
  `;
}

/**
 * Returns the bulk actions that a filter allows. A filter without a state or a prefix allows none, because one click
 * could affect all runs.
 *
 * @param {RunCriteria} filter
 * @returns {BulkAction[]}
 */
function actionsFor({ state, prefix }) {
  if (state === "failed") return ["retry"];
  if (state === "blocked") return ["resume", "cancel"];
  return state === "done" || state === "canceled" || !(state || prefix) ? [] : ["cancel"];
}

/** @param {{ overview: WorkflowOverview, recount: () => void }} props */
function Runs({ overview, recount }) {
  const { service, workflow } = overview;
  const [filter, setFilter] = useState(/** @type {RunCriteria} */ ({}));
  const [showsLatestFirst, setShowsLatestFirst] = useState(false);
  const [cursors, setCursors] = useState(/** @type {string[]} */ ([]));
  const [bulkAction, setBulkAction] = useState(
    /** @type {{ action: BulkAction, key: object } | undefined} */ (undefined),
  );
  /** @type {{ value?: RunPage, error?: string, refresh: () => void }} */
  const { value: page, error, refresh } = useRequest("-/runs", {
    body: {
      service,
      workflow,
      action: "list",
      ...filter,
      latest: showsLatestFirst || undefined,
      after: cursors.at(-1),
    },
  });
  const { runs = [], next } = page ?? {};
  // Changing the filter resets the paging and the bulk action, because a bulk action's count of runs is valid only for
  // its filter.
  const applyFilter = (
    /** @type {RunCriteria} */ newFilter,
    /** @type {BulkAction | undefined} */ action,
  ) => {
    setFilter(newFilter);
    setCursors([]);
    setBulkAction(action && { action, key: {} });
  };
  const onInput = (/** @type {{ target: HTMLInputElement }} */ { target: { name, value } }) => {
    if (name === "order") {
      setShowsLatestFirst(value === "latest");
      return setCursors([]);
    }
    applyFilter(
      { ...filter, ...name === "state" && { group: undefined }, [name]: value || undefined },
      undefined,
    );
  };
  const onRunsChanged = () => {
    refresh();
    recount();
  };
  const rows = runs.map(({ id, account, isOwned, state, started, reason, open }) => {
    const details = reason ?? open.map((task) => `${task.name}: ${describeWait(task)}`).join("; ");
    const link = workflowLinkOf(service, workflow, id, isOwned && account);
    return html`
      <tr key=${link}>
        <td><a class="row" href=${link}>${id}</a><small>${account}</small></td>
        <td>${stateTag(state)}</td>
        <td class="time">${formatDateTime(started)}</td>
        <td class="wide">${details}</td>
      </tr>
    `;
  });
  const emptyText = error ?? (page ? `No run is found${next ? " so far" : ""}.` : "Looking for runs…");
  const goToPreviousPage = () => setCursors(cursors.slice(0, -1));
  const goToNextPage = () => next && next !== cursors.at(-1) && setCursors([...cursors, next]);
  const field = (
    /** @type {"prefix" | "step" | "account"} */ name,
    /** @type {string} */ label,
    hint = label,
  ) =>
    html`<input type="search" name=${name} value=${
      filter[name] ?? ""
    } aria-label=${label} placeholder=${hint} />`;
  const clearGroupFilter = () => applyFilter({ ...filter, group: undefined }, undefined);
  const buttons = actionsFor(filter).map((action) =>
    html`<button type="button" onClick=${() => applyFilter(filter, action)}>${
      BULK_ACTION_LABELS[action][0]
    } all…</button>`
  );
  return html`
    ${failureGroupsPanel(overview, applyFilter)}
    <section class="panel runs">
      <header class="filters" onInput=${onInput}>
        ${field("prefix", "Beginning of the id", "Id, or its beginning")}
        ${field("step", "Step with the error")}
        ${field("account", "Account")}
        <select name="state" aria-label="State" value=${filter.state ?? ""}>
          <option value="">all states</option>
          ${RUN_STATES.map((state) => html`<option>${state}</option>`)}
        </select>
        <select name="order" aria-label="Order" value=${showsLatestFirst ? "latest" : "id"}>
          <option value="id">by id</option>
          <option value="latest">latest first</option>
        </select>
        ${filter.group &&
          html`<button type="button" title="Remove this filter" onClick=${clearGroupFilter}>Group ${filter.group} ×</button>`}
        ${buttons}
      </header>
      ${bulkAction && html`
        <${BulkActionDialog} ...${bulkAction} filter=${{
          service,
          workflow,
          ...filter,
        }} changed=${onRunsChanged}
          close=${() => setBulkAction(undefined)} />
      `}
      ${rows.length === 0 ? html`<p class="empty">${emptyText}</p>` : html`
        <${Table} columns=${["Run", "State", "Started", ["Details", "wide"]]}>
          ${rows}
        <//>
      `}
      <div class="actions">
        ${cursors.length > 0 && html`<button type="button" onClick=${goToPreviousPage}>Back</button>`}
        ${next && html`<button type="button" onClick=${goToNextPage}>Further runs</button>`}
      </div>
    </section>
  `;
}
