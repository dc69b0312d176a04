/**
 * Lists the dead letters, and delivers them again.
 *
 * @module
 */

import { queryOf, useFilters } from "./address.js";
import { requestJson, useRequest } from "./asked.js";
import { ActionButton, ConfirmPrompt, RowAction } from "./buttons.js";
import { formatCount, formatDateTime } from "./format.js";
import { Pager } from "./pager.js";
import { html, useState } from "./preact.js";
import { FoldedText, Table, withWrapPoints } from "./table.js";

/** @import { LetterPage } from "../internal/model.ts" */

export function DeadLetters() {
  const [filters] = useFilters();
  const skip = /^\d+$/.exec(filters.skip ?? "")?.[0];
  /** @type {{ value?: LetterPage, error?: string, refresh: () => void }} */
  const { value: page, error, refresh } = useRequest(`-/letters${queryOf({ skip })}`);
  const { letters = [], count = 0, newest, isPartial = false } = page ?? {};
  const [isConfirming, setConfirming] = useState(false);
  const [outcome, setOutcome] = useState(/** @type {{ value?: { again: number }, error?: string }} */ ({}));
  const deliverAll = async () => {
    setOutcome(await requestJson("-/redrive", { id: "all", count, newest }));
    setConfirming(false);
    refresh();
  };
  const countText = `${isPartial ? "at least " : ""}${formatCount(count, "dead letter")}`;
  const problem = error ??
    (isPartial &&
      html`The broker or a node does not show its dead letters. <code>muon events</code> says why.`);
  const shownUntil = (page?.skip ?? 0) + letters.length;
  return html`
    <section class="panel dead">
      <header>
        <h2>Dead letters</h2>
        ${count > 1 && html`<${ActionButton} action=${() => setConfirming(true)}>Deliver all again…<//>`}
      </header>
      ${isConfirming && html`
        <${ConfirmPrompt} yes="Yes, deliver them" onYes=${deliverAll} onNo=${() => setConfirming(false)}>
          This will deliver ${countText} again.
        <//>
      `}
      ${outcome.value && html`<p class="empty" role="status">Delivered ${outcome.value.again} again.</p>`}
      ${[outcome.error, problem].map((text) =>
        text && html`<p class="empty broken" role="alert">${text}</p>`
      )}
      ${letters.length > 0
        ? html`
          <${Table} class="letters pauses" columns=${[
            "Time",
            "Topic",
            "Why",
            "Event",
            [html`<span class="hidden">Actions</span>`],
          ]}>${letters.map(letterRow)}<//>
        `
        : !problem && html`
          <p class="empty">
            ${page === undefined
              ? "Looking for dead letters…"
              : count > 0
              ? `There is no older one. The first page has the latest of ${countText}.`
              : "None. Events that no handler can process appear here."}
          </p>
        `}
      <${Pager} name="skip" label="Older" next=${letters.length > 0 && shownUntil < count
        ? String(shownUntil)
        : undefined}>
        ${letters.length > 0 && `${shownUntil - letters.length + 1} to ${shownUntil} of ${countText}`}
      <//>
    </section>
  `;
}

/** @param {LetterPage["letters"][number]} letter */
function letterRow({ id, uniqueId, letterId, time, topic, queue, reason, attempts, event }) {
  // Use the most specific id, because several dead letters may hold one event, and several events may share an `id`.
  const ownId = letterId ?? uniqueId ?? id;
  // The key has the time, because an event that fails again becomes a new dead letter.
  return html`
    <tr key=${`${ownId} ${queue} ${time}`}>
      <td class="time">${formatDateTime(time)}<small>${formatCount(attempts, "attempt")}</small></td>
      <td class="topic">${withWrapPoints(topic)}<small>${queue && `queue ${queue}`}</small></td>
      <td class="broken">${reason}</td>
      <td class="event signature">
        <${WholeEvent} id=${ownId} excerpt=${event} />
        <small>${id && `id ${id}`}</small>
      </td>
      <td>
        <${RowAction} path="-/redrive" body=${{ id: ownId }}>Deliver again<//></td>
    </tr>
  `;
}

/**
 * Shows the beginning of an event, and reads the rest when the user unfolds it.
 *
 * @param {{ id: string, excerpt: string }} props
 */
function WholeEvent({ id, excerpt }) {
  const [wasOpened, setOpened] = useState(false);
  const path = wasOpened && excerpt.endsWith("…") ? `-/letter${queryOf({ id })}` : undefined;
  /** @type {{ value?: string, error?: string }} */
  const { value: text = excerpt, error } = useRequest(path, { interval: Infinity });
  return html`
    <${FoldedText} text=${text} summary=${excerpt} onToggle=${() => setOpened(true)} />
    ${error && html`<p class="broken" role="alert">${error}</p>`}
  `;
}
