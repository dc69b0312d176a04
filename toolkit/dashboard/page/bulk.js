/**
 * Retries, resumes or cancels all workflow runs that match a filter. Counts the runs, asks for confirmation, shows the
 * progress, and ends with a summary.
 *
 * @module
 */

import { requestJson } from "./asked.js";
import { ActionButton } from "./buttons.js";
import { html, useEffect, useState } from "./preact.js";

/** @import { BulkOutcome, RefusedRuns, RunCriteria, SelectedRun, RunSelection } from "../../../os/workflow/inspect/messages.ts" */

/** @typedef {keyof typeof BULK_ACTION_LABELS} BulkAction */

/**
 * @typedef {object} Progress
 * @property {"counting" | "asking" | "changing" | "over"} phase
 * @property {readonly SelectedRun[]} runs
 * @property {number} at How many of the runs have been processed.
 * @property {BulkOutcome} outcome
 * @property {string} [error]
 */

/** The most runs that a node changes for one request. */
const MAX_RUNS_PER_REQUEST = 100;
/** The pauses before each retry of a request, in ms. A node may be restarting during a deployment. */
const RETRY_DELAYS = [500, 2_000, 5_000];
/** The labels of each action: the imperative for its button, and the past tense for its summary. */
export const BULK_ACTION_LABELS = {
  retry: ["Retry", "Retried"],
  resume: ["Resume", "Resumed"],
  cancel: ["Cancel", "Canceled"],
};

const runsText = (/** @type {number} */ count) => `${count} ${count === 1 ? "run" : "runs"}`;

/** @param {object} request */
async function requestWithRetries(request) {
  for (const pauseMs of RETRY_DELAYS) {
    const result = await requestJson("-/runs", request);
    if (!result.isPassing) return result;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  return await requestJson("-/runs", request);
}

/**
 * @param {BulkOutcome} before
 * @param {BulkOutcome} part
 * @returns {BulkOutcome}
 */
function mergeOutcomes(before, { done, skipped, refused }) {
  const refusalsByReason = new Map(before.refused.map((refusal) => [refusal.reason, refusal]));
  for (const refusal of refused) {
    const earlierRefusal = refusalsByReason.get(refusal.reason);
    refusalsByReason.set(
      refusal.reason,
      earlierRefusal ? { ...earlierRefusal, count: earlierRefusal.count + refusal.count } : refusal,
    );
  }
  return {
    done: before.done + done,
    skipped: before.skipped + skipped,
    refused: [...refusalsByReason.values()],
  };
}

/**
 * @param {object} props
 * @param {BulkAction} props.action
 * @param {RunCriteria & { service: string, workflow: string }} props.filter
 * @param {() => void} props.changed
 * @param {() => void} props.close
 */
export function BulkActionDialog({ action, filter, changed, close }) {
  const [progress, setProgress] = useState(
    /** @type {Progress} */ ({
      phase: "counting",
      runs: [],
      at: 0,
      outcome: { done: 0, skipped: 0, refused: [] },
    }),
  );
  const { phase, runs, at: processedCount, outcome, error } = progress;
  const [isStopping, setStopping] = useState(false);
  // Each run of the effect below sends one request. So no further request is sent once the user stops the action or
  // leaves the page.
  const [after, setAfter] = useState(/** @type {string | undefined} */ (undefined));
  useEffect(() => {
    if (phase !== "counting" && phase !== "changing") return;
    if (isStopping) return setProgress({ ...progress, phase: "over" });
    let isActive = true;
    const batch = runs.slice(processedCount, processedCount + MAX_RUNS_PER_REQUEST);
    const request = phase === "counting" ? { action: "select", for: action, after } : { action, runs: batch };
    requestWithRetries({ ...filter, ...request }).then(({ value, error }) => {
      if (!isActive) return;
      if (error !== undefined) setProgress({ ...progress, phase: "over", error });
      else if (phase === "counting") {
        const { runs: found, next } = /** @type {RunSelection} */ (value);
        setProgress({ ...progress, runs: [...runs, ...found], phase: next ? "counting" : "asking" });
        setAfter(next);
      } else {
        const isLast = processedCount + batch.length === runs.length;
        const mergedOutcome = mergeOutcomes(outcome, /** @type {BulkOutcome} */ (value));
        setProgress({
          runs,
          at: processedCount + batch.length,
          outcome: mergedOutcome,
          phase: isLast ? "over" : "changing",
        });
        if (isLast) changed();
      }
    });
    return () => isActive = false;
  }, [phase, processedCount, after]);

  // Scroll the confirmation into view, because the button that opened it, in a group of runs, may be far above it.
  useEffect(() => void document.querySelector(".runs .question")?.scrollIntoView({ block: "nearest" }), []);

  const [verb, pastTense] = BULK_ACTION_LABELS[action];
  const renderCloseButton = (/** @type {string} */ text) =>
    html`<${ActionButton} action=${close}>${text}<//>`;
  const begunCount = runs.filter(({ hasBegun }) => hasBegun).length;
  const confirmAction = () => setProgress({ ...progress, phase: "changing" });
  const [content, buttons] = phase === "counting"
    ? [html`<p>Counting: ${runsText(runs.length)} so far…</p>`, renderCloseButton("Stop")]
    : phase === "changing"
    ? [
      html`<label>${processedCount} of ${
        runsText(runs.length)
      } <progress max=${runs.length} value=${processedCount} /></label>`,
      html`<${ActionButton} disabled=${isStopping} action=${() => setStopping(true)}>Stop<//>`,
    ]
    : phase === "over"
    ? [summaryOf(progress, pastTense), renderCloseButton("Close")]
    : runs.length === 0
    ? [html`<p>There is no run to ${action} that fits the filter.</p>`, renderCloseButton("Close")]
    : [
      html`
        <p>
          This will ${action} ${runsText(runs.length)}.
          ${action === "cancel" && " A canceled run undoes its steps, and cannot be continued."}
          ${begunCount > 0 && ` ${begunCount} of them ${begunCount === 1 ? "has" : "have"} begun.`}
        </p>
      `,
      [
        html`<${ActionButton} class="main" action=${confirmAction}>${verb} ${runsText(runs.length)}<//>`,
        renderCloseButton("Change nothing"),
      ],
    ];
  return html`
    <div class="question" role="status">
      ${content}
      ${error && html`<p class="broken" role="alert">${error}</p>`}
      <div class="actions">${buttons}</div>
    </div>
  `;
}

/**
 * @param {Progress} progress
 * @param {string | undefined} pastTense
 */
function summaryOf({ runs, at: processedCount, outcome: { done, skipped, refused } }, pastTense) {
  const renderRefusal = (/** @type {RefusedRuns} */ { count, reason, ids }) =>
    html`<p class="broken">${count} refused: ${reason} <small>${ids.join(", ")}${
      count > ids.length && ", …"
    }</small></p>`;
  return html`
    <p><b>${pastTense} ${done} of ${runsText(runs.length)}</b></p>
    ${skipped > 0 && html`<p>${skipped} skipped: no longer what was counted</p>`}
    ${refused.map(renderRefusal)}
    ${processedCount < runs.length &&
      html`<p>${runs.length - processedCount} left: repeat the action to go on</p>`}
  `;
}
