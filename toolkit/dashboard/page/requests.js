/**
 * Lists the latest HTTP requests to the site that runs under `muon dev`.
 *
 * @module
 */

import { linkTo, useFilters } from "./address.js";
import { useRequest } from "./asked.js";
import { ChoiceFilter, TextFilter } from "./filters.js";
import { formatDuration, formatTime } from "./format.js";
import { html } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table } from "./table.js";

/** @import { RecordedRequest } from "../../../runtime/base/model/span.ts" */
/** @import { State } from "./state.js" */

/** The pause between two polls, in ms. It can be short, because the server holds the requests in memory. */
const POLL_INTERVAL = 1_000;

/** @param {{ state: State }} props */
export function Requests({ state }) {
  const [filters, onChange] = useFilters();
  const polledResponse = useRequest("-/requests", { interval: POLL_INTERVAL });
  const allRequests = /** @type {readonly RecordedRequest[]} */ (polledResponse.value ?? []);
  const searchWords = (filters.words ?? "").toLowerCase().split(/\s+/).filter(Boolean);
  const matchingRequests = allRequests.filter(
    ({ verb, path, status, account = "", service = "", member = "", error = "" }) => {
      const searchableText = `${verb} ${path} ${status} ${account} ${service} ${member} ${error}`
        .toLowerCase();
      return (filters.show !== "failed" || status >= 400) &&
        searchWords.every((word) => searchableText.includes(word));
    },
  );
  return html`
    <section class="panel requests">
      <header class="filters">
        <${TextFilter} name="words" label="Words in the requests" hint="Filter" ...${{ filters, onChange }} />
        <${ChoiceFilter} name="show" label="Which requests" options=${[["", "all"], [
          "failed",
          "failed",
        ]]} ...${{ filters, onChange }} />
      </header>
      ${polledResponse.value === undefined
        ? html`<p class="empty">${polledResponse.error ?? "Looking for requests…"}</p>`
        : allRequests.length === 0
        ? html`<p class="empty">None yet. Under <code>muon dev</code>, each HTTP request to your site appears here.</p>`
        : matchingRequests.length === 0
        ? html`<p class="empty">No request fits.</p>`
        : html`
          <${Table} class="pauses" columns=${[
            ["Time", "wide"],
            "Request",
            "Status",
            "Account",
            ["Method", "wide"],
            ["Took", "number wide"],
          ]}>
            ${matchingRequests.map((request) =>
              html`<${RequestRow} key=${request.id} state=${state} request=${request} />`
            )}
          <//>
        `}
    </section>
  `;
}

/** @param {{ state: State, request: RecordedRequest }} props */
function RequestRow({ state, request }) {
  const { start, ms, verb, path, status, account, service, member, trace, error } = request;
  const requestLineHtml = html`<code><b>${verb}</b> ${path}</code>`;
  return html`
    <tr>
      <td class="time wide">${formatTime(start)}</td>
      <td class="line">
        ${trace !== undefined
          ? html`<a class="row" href=${linkTo(["calls", trace])}>${requestLineHtml}</a>`
          : requestLineHtml}
        ${error !== undefined && html`<small>${error}</small>`}
      </td>
      <td><span class=${status >= 500
        ? "tag broken"
        : status >= 400
        ? "tag mistake"
        : "status"}>${status}</span></td>
      <td class="account"><span title=${account}>${account}</span></td>
      <td class="wide">${service !== undefined && `${withoutPrefix(state, service)} ${member}`}</td>
      <td class="number wide">${formatDuration(ms)}</td>
    </tr>
  `;
}
