/**
 * Retries, resumes or cancels all runs that fit a filter: their count, a question, progress and a summary.
 *
 * @module
 */

import { ask } from "./asked.js";
import { html, useEffect, useState } from "./preact.js";

/** @import { BulkOutcome, Refusal, RunCriteria, SelectedRun, Selection } from "../../../os/workflow/inspect/messages.ts" */

/** @typedef {keyof typeof VERBS} BulkAction */

/**
 * @typedef {object} Progress
 * @property {"counting" | "asking" | "changing" | "over"} phase
 * @property {readonly SelectedRun[]} runs
 * @property {number} at How many of the runs have an outcome.
 * @property {BulkOutcome} outcome
 * @property {string} [error]
 */

/** The most runs that a node changes for one request. */
const MOST_CHANGED = 100;
/** The pauses before a request is repeated, in ms. A node may be on its way in a deploy. */
const PAUSES = [500, 2_000, 5_000];
/** The words for each action: as a request, and when it is done. */
export const VERBS = {
  retry: ["Retry", "Retried"],
  resume: ["Resume", "Resumed"],
  cancel: ["Cancel", "Canceled"],
};

const runsText = (/** @type {number} */ count) => `${count} ${count === 1 ? "run" : "runs"}`;

/** @param {object} request */
async function askPatiently(request) {
  for (const pause of PAUSES) {
    const result = await ask("-/runs", request);
    if (!result.isPassing) return result;
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
  return await ask("-/runs", request);
}

/**
 * @param {BulkOutcome} before
 * @param {BulkOutcome} part
 * @returns {BulkOutcome}
 */
function added(before, { done, skipped, refused }) {
  const byReason = new Map(before.refused.map((refusal) => [refusal.reason, refusal]));
  for (const refusal of refused) {
    const earlier = byReason.get(refusal.reason);
    byReason.set(refusal.reason, earlier ? { ...earlier, count: earlier.count + refusal.count } : refusal);
  }
  return { done: before.done + done, skipped: before.skipped + skipped, refused: [...byReason.values()] };
}

/**
 * @param {object} props
 * @param {BulkAction} props.action
 * @param {RunCriteria & { service: string, workflow: string }} props.filter
 * @param {() => void} props.changed
 * @param {() => void} props.close
 */
export function Bulk({ action, filter, changed, close }) {
  const [progress, setProgress] = useState(
    /** @type {Progress} */ ({
      phase: "counting",
      runs: [],
      at: 0,
      outcome: { done: 0, skipped: 0, refused: [] },
    }),
  );
  const { phase, runs, at, outcome, error } = progress;
  const [isStopping, setStopping] = useState(false);
  // Each round sends one request. So nothing further is sent when the person stops, or leaves the page.
  const [after, setAfter] = useState(/** @type {string | undefined} */ (undefined));
  useEffect(() => {
    if (phase !== "counting" && phase !== "changing") return;
    if (isStopping) return setProgress({ ...progress, phase: "over" });
    let isOpen = true;
    const some = runs.slice(at, at + MOST_CHANGED);
    const request = phase === "counting" ? { action: "select", for: action, after } : { action, runs: some };
    askPatiently({ ...filter, ...request }).then(({ value, error }) => {
      if (!isOpen) return;
      if (error !== undefined) setProgress({ ...progress, phase: "over", error });
      else if (phase === "counting") {
        const { runs: found, next } = /** @type {Selection} */ (value);
        setProgress({ ...progress, runs: [...runs, ...found], phase: next ? "counting" : "asking" });
        setAfter(next);
      } else {
        const isLast = at + some.length === runs.length;
        const sum = added(outcome, /** @type {BulkOutcome} */ (value));
        setProgress({ runs, at: at + some.length, outcome: sum, phase: isLast ? "over" : "changing" });
        if (isLast) changed();
      }
    });
    return () => isOpen = false;
  }, [phase, at, after]);

  // The button of a group may be far above this question.
  useEffect(() => void document.querySelector(".runs .question")?.scrollIntoView({ block: "nearest" }), []);

  const [verb, past] = VERBS[action];
  const closing = (/** @type {string} */ text) =>
    html`<button type="button" onClick=${close}>${text}</button>`;
  const confirm = () => setProgress({ ...progress, phase: "changing" });
  const [content, buttons] = phase === "counting"
    ? [html`<p>Counting: ${runsText(runs.length)} so far…</p>`, closing("Stop")]
    : phase === "changing"
    ? [
      html`<label>${at} of ${runsText(runs.length)} <progress max=${runs.length} value=${at} /></label>`,
      html`<button type="button" disabled=${isStopping} onClick=${() => setStopping(true)}>Stop</button>`,
    ]
    : phase === "over"
    ? [summaryOf(progress, past), closing("Close")]
    : runs.length === 0
    ? [html`<p>There is no run to ${action} that fits the filter.</p>`, closing("Close")]
    : [
      html`
        <p>
          This will ${action} ${runsText(runs.length)}.
          ${action === "cancel" && " A canceled run undoes its steps, and cannot be continued."}
        </p>
      `,
      [
        html`<button type="button" class="main" onClick=${confirm}>${verb} ${runsText(runs.length)}</button>`,
        closing("Change nothing"),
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
 * @param {string | undefined} past
 */
function summaryOf({ runs, at, outcome: { done, skipped, refused } }, past) {
  const refusal = (/** @type {Refusal} */ { count, reason, ids }) =>
    html`<p class="broken">${count} refused: ${reason} <small>${ids.join(", ")}${
      count > ids.length && ", …"
    }</small></p>`;
  return html`
    <p><b>${past} ${done} of ${runsText(runs.length)}</b></p>
    ${skipped > 0 && html`<p>${skipped} skipped: no longer what was counted</p>`}
    ${refused.map(refusal)}
    ${at < runs.length && html`<p>${runs.length - at} left: repeat the action to go on</p>`}
  `;
}
