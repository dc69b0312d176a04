/**
 * The Workflows page: lists the workflows and their runs.
 *
 * @module
 */

import { queryOf, readAddress, useFilters } from "./address.js";
import { requestJson, useRequest } from "./asked.js";
import { BULK_ACTION_LABELS, BulkActionDialog } from "./bulk.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { SelectFilter, TextFilter } from "./filters.js";
import { formatDateTime, formatLongDuration } from "./format.js";
import { Pager } from "./pager.js";
import { html, useEffect, useRef, useState } from "./preact.js";
import { reveal } from "./reveal.js";
import { describeWait, Run, stateTag, workflowLinkOf } from "./run.js";
import { Table } from "./table.js";

/** @import { FailureGroup, RunPage } from "../../../os/workflow/inspect/messages.ts" */
/** @import { Filters } from "./address.js" */
/** @import { BulkAction } from "./bulk.js" */
/** @import { WorkflowOverview } from "../../inspect/workflows.ts" */

const RUN_STATES = ["queued", "running", "waiting", "undoing", "blocked", "done", "failed", "canceled"];
const STATE_OPTIONS = [["", "all states"], ...RUN_STATES.map((state) => [state, state])];
const ORDER_OPTIONS = [["", "by id"], ["latest", "latest first"]];

/** Formats a count of runs. A node stops counting at 1000, so that value is shown as `1000+`. */
const formatRunCount = (/** @type {number | undefined} */ runs) => runs === 1_000 ? "1000+" : runs;

/**
 * @param {{ route: string[] }} props `route` has the service, the workflow, the run's ID and its account, as far as the
 *   user has selected them.
 */
export function Workflows({ route: [service, workflow, id, account] }) {
  if (!service || !workflow || !id) return html`<${WorkflowList} service=${service} workflow=${workflow} />`;
  return html`
    <p><a href=${workflowLinkOf(service, workflow) +
      queryOf(readAddress().filters)}>← Runs of ${service} ${workflow}</a></p>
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
  // Until the user selects a workflow, stay with the one that was first, so that no action goes to another one unnoticed.
  const firstShown = useRef(/** @type {WorkflowOverview | undefined} */ (undefined));
  firstShown.current ??= overviews?.[0];
  const { service, workflow } = selection.workflow ? selection : firstShown.current ?? {};
  const selectedOverview = overviews?.find((each) => each.service === service && each.workflow === workflow);
  useEffect(() => {
    if (selection.workflow) reveal(document.querySelector(".workflow"));
  }, [selection.service, selection.workflow, selectedOverview === undefined]);
  const note = overviews === undefined
    ? error ?? "Looking for workflows…"
    : workflow
    ? `No running node of ${service} has the workflow ${workflow}. Its runs wait until one starts.`
    : "No running service has a method with @Workflow.";
  return html`
    ${Boolean(overviews?.length) && html`
      <section class="panel">
        <${Table} columns=${[
          "Workflow",
          ["Version", "number"],
          ["Blocked", "number"],
          ["Failed", "number"],
          ["Oldest due", "number"],
        ]}>
          ${overviews?.map((overview) => workflowRow(overview, overview === selectedOverview))}
        <//>
      </section>
    `}
    ${selectedOverview
      ? html`<${Runs} key=${
        workflowLinkOf(service, workflow)
      } overview=${selectedOverview} recount=${refresh} />`
      : html`
        <section class="panel">
          <header>
            <h2>Runs</h2>
          </header>
          <p class="empty">${note}</p>
        </section>
      `}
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
        ${overview.pausedAt && stateTag({ state: "paused" })}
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
 * @param {(filter: Filters, action?: BulkAction) => void} applyFilter
 */
function failureGroupsPanel({ service, failed = 0, failures = [] }, applyFilter) {
  const unlistedCount = failures.reduce((sum, { count }) => sum - count, failed);
  const renderGroupRow = (/** @type {FailureGroup} */ failureGroup) => {
    const { group, step, error, count, latest, isFault, parent } = failureGroup;
    const obstacle = retryObstacleOf(failureGroup);
    /** @type {Filters} */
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
          <${ActionButton} action=${() => applyFilter(filter)}>List<//>
          ${obstacle
            ? html`<small>${obstacle}</small>`
            : parent === undefined
            ? html`<${ActionButton} action=${() => applyFilter(filter, "retry")}>Retry…<//>`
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
      <ul class="pauses">${failures.map(renderGroupRow)}</ul>
    </section>
  `;
}

/**
 * Returns the bulk actions that a filter allows. A filter without a state or a prefix allows none, because one click
 * could affect all runs.
 *
 * @param {Filters} filter
 * @returns {BulkAction[]}
 */
function actionsFor({ state, prefix }) {
  if (state === "failed") return ["retry"];
  if (state === "blocked") return ["resume", "cancel"];
  return (state ? ["queued", "running", "waiting", "undoing"].includes(state) : prefix) ? ["cancel"] : [];
}

/** @param {{ overview: WorkflowOverview, changed: () => void }} props */
function PausePanel({ overview: { service, workflow, pausedAt }, changed }) {
  const [isAsking, setAsking] = useState(false);
  const [refusal, setRefusal] = useState("");
  const send = async (/** @type {string} */ action) => {
    setRefusal((await requestJson("-/runs", { service, workflow, action })).error ?? "");
    setAsking(false);
    changed();
  };
  return html`
    <section class="panel workflow">
      <header>
        <h2>${service} ${workflow}</h2>
        <small>${pausedAt && `Paused since ${formatDateTime(pausedAt)}`}</small>
        <${ActionButton} action=${() => pausedAt ? send("unpause") : setAsking(true)}>
          ${pausedAt ? "Resume workflow" : "Pause workflow…"}
        <//>
      </header>
      ${isAsking && html`
        <${ConfirmPrompt} yes="Pause" onYes=${() => send("pause")} onNo=${() => setAsking(false)}>
          No node begins a further step until you resume the workflow. Runs can still be started.
        <//>
      `}
      ${refusal && html`<p class="empty broken" role="alert">${refusal}</p>`}
    </section>
  `;
}

/** @param {{ overview: WorkflowOverview, recount: () => void }} props */
function Runs({ overview, recount }) {
  const { service, workflow } = overview;
  const [filters, setFilters] = useFilters();
  const { prefix, state, step, group, account, order, after } = filters;
  const filter = { prefix, state, step, group, account };
  const [bulkAction, setBulkAction] = useState(
    /** @type {{ action: BulkAction, filter: Filters, key: object } | undefined} */ (undefined),
  );
  /** @type {{ value?: RunPage, error?: string, refresh: () => void }} */
  const { value: page, error, refresh } = useRequest("-/runs", {
    body: { service, workflow, action: "list", ...filter, latest: order === "latest" || undefined, after },
  });
  const { runs = [], next } = page ?? {};
  // Changing the filter resets the paging and the bulk action, because a bulk action's count of runs is valid only for
  // its filter.
  const onChange = (/** @type {Filters} */ changes) => {
    setFilters({ ..."state" in changes && { group: "" }, ...changes, after: "" });
    setBulkAction(undefined);
  };
  const applyFilter = (
    /** @type {Filters} */ newFilter,
    /** @type {BulkAction | undefined} */ action,
  ) => {
    onChange({ prefix: "", step: "", account: "", ...newFilter });
    setBulkAction(action && { action, filter: newFilter, key: {} });
    reveal(document.querySelector(".runs"));
  };
  // Back also changes the filter.
  const isBulkActionShown = bulkAction &&
    Object.entries(filter).every(([name, value]) => value === bulkAction.filter[name]);
  const onRunsChanged = () => {
    refresh();
    recount();
  };
  const rows = runs.map(({ id, account, isOwned, state, queued, started, reason, progress, open }) => {
    const details = reason ??
      open.map((task) => `${task.name}: ${describeWait(task, { state, now: Date.now() })}`).join("; ");
    const link = workflowLinkOf(service, workflow, id, isOwned && account) + queryOf(filters);
    return html`
      <tr key=${link}>
        <td><a class="row" href=${link}>${id}</a><small>${account}</small></td>
        <td>${stateTag({ state, queued })}</td>
        <td class="time">${formatDateTime(started)}</td>
        <td class="wide">${details} ${progress !== undefined &&
          html`<code>${JSON.stringify(progress)}</code>`}</td>
      </tr>
    `;
  });
  const emptyText = error ?? (page ? `No run is found${next ? " so far" : ""}.` : "Looking for runs…");
  const controls = { filters, onChange };
  const buttons = actionsFor(filter).map((action) =>
    html`<${ActionButton} disabled=${
      page !== undefined && runs.length === 0 && !next && !after
    } action=${() => applyFilter(filter, action)}>${BULK_ACTION_LABELS[action][0]} all…<//>`
  );
  return html`
    <${PausePanel} overview=${overview} changed=${onRunsChanged} />
    ${failureGroupsPanel(overview, applyFilter)}
    <section class="panel runs">
      <header class="filters">
        <${TextFilter} name="prefix" label="Beginning of the id" hint="Id, or its beginning" ...${controls} />
        <${TextFilter} name="step" label="Step with the error" ...${controls} />
        <${TextFilter} name="account" label="Account" ...${controls} />
        <${SelectFilter} name="state" label="State" options=${STATE_OPTIONS} ...${controls} />
        <${SelectFilter} name="order" label="Order" options=${ORDER_OPTIONS} ...${controls} />
        ${group &&
          html`<${ActionButton} title="Remove this filter" action=${() =>
            onChange({ group: "" })}>Group ${group} ×<//>`}
        ${buttons}
      </header>
      ${isBulkActionShown && html`
        <${BulkActionDialog} ...${bulkAction} filter=${{
          service,
          workflow,
          ...filter,
        }} changed=${onRunsChanged}
          close=${() => setBulkAction(undefined)} />
      `}
      ${rows.length === 0 ? html`<p class="empty">${emptyText}</p>` : html`
        <${Table} class="pauses" columns=${["Run", "State", "Started", ["Details", "wide"]]}>
          ${rows}
        <//>
      `}
      <${Pager} name="after" label="Further runs" next=${next} />
    </section>
  `;
}

/**
 * Says why no run of a group can be retried, if that is so.
 *
 * @param {FailureGroup} group
 */
function retryObstacleOf({ hasUndone, hasFailedRemoteChild, hasRemoteParent }) {
  if (hasUndone) return "Undone, so they cannot be retried";
  if (hasFailedRemoteChild) return "Their children in other services have ended, so they cannot be retried";
  return hasRemoteParent && "Their parents in other services get the error";
}
