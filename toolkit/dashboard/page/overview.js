/**
 * The dashboard's start page: key figures, the service map, findings that need attention, and the latest calls.
 *
 * @module
 */

import { CallTable } from "./calls.js";
import { ERRORS_INDEX, P99_INDEX, Sparkline } from "./charts.js";
import { formatAge, formatCount, formatDuration, formatNumber, formatPercent } from "./format.js";
import { insightsOf } from "./insights.js";
import { isCrowded, ServiceMap } from "./map.js";
import { html, useState } from "./preact.js";
import { callsAndDeliveriesOf, latestTraces, pointsOf, summarizePoints, withoutPrefix } from "./state.js";

/** @import { Insight } from "./insights.js" */
/** @import { State } from "./state.js" */

/** The most findings that are shown until the user expands the list. */
const MAX_SHOWN_FINDINGS = 5;

/** @param {{ state: State }} props */
export function Overview({ state }) {
  const points = pointsOf(state, "");
  const { rate, p99 } = summarizePoints(points);
  const callsAndDeliveries = callsAndDeliveriesOf(state, "");
  const { share } = summarizePoints(callsAndDeliveries);
  const polledNodes = state.nodes.filter((node) => node.state !== "unknown");
  const respondingCount = polledNodes.filter((node) => node.state !== "down").length;
  const goneCount = state.services.filter(({ isGone }) => isGone).length;
  const insights = insightsOf(state);
  if (state.services.length === 0) {
    // Show findings even without services, because the last service may have crashed and left its queues behind.
    return html`
      <${NoServicesPanel} state=${state} />
      ${state.findings.length + state.ended.length > 0 &&
        html`<${FindingsPanel} state=${state} insights=${insights} />`}
    `;
  }
  return html`
    <dl class="panel signals">
      <div>
        <dt>Calls</dt>
        <dd>
          ${formatNumber(rate)} <small>a second</small>
          <${Sparkline} points=${points} label="Calls a second over the last two minutes" />
        </dd>
      </div>
      <div>
        <dt>Failed</dt>
        <dd class=${share >= 0.01 ? "broken" : ""}>
          ${formatPercent(share)}
          <${Sparkline} points=${callsAndDeliveries} of=${ERRORS_INDEX} label="Failed calls and events a second over the last two minutes" />
        </dd>
      </div>
      <div>
        <dt>Slowest 1%</dt>
        <dd>
          ${formatDuration(p99)}
          <${Sparkline} points=${points} of=${P99_INDEX} label="Time of the slowest 1% over the last two minutes" />
        </dd>
      </div>
      <div>
        <dt>Nodes</dt>
        <dd class=${respondingCount < polledNodes.length || goneCount > 0 ? "broken" : ""}>
          ${respondingCount} <small>of ${polledNodes.length} respond${goneCount > 0 &&
            `, ${formatCount(goneCount, "service")} gone`}</small>
        </dd>
      </div>
    </dl>
    ${state.sample && html`
      <p class="note">
        There are many nodes: ${state.sample.asked} of ${state.sample
          .of} are asked, and the numbers are estimated from them.
      </p>
    `}
    <div class=${`columns ${isCrowded(state) ? "many" : ""}`}>
      <section class="panel" aria-label="Map">
        <header>
          <h2>Who calls whom</h2>
          <p class="keys"><span class="key flow">calls</span><span class="key event">events</span></p>
          ${insights.length > 0 && html`
            <button type="button" class=${`to-findings ${insights[0].isBroken ? "broken" : ""}`}
              onClick=${() => document.querySelector(".look")?.scrollIntoView()}>
              ↓ ${insights.length > 1 && `1 of ${insights.length}: `}${insights[0].title}
            </button>
          `}
        </header>
        <${ServiceMap} state=${state} />
      </section>
      <${FindingsPanel} state=${state} insights=${insights} />
    </div>
    <section class="panel">
      <header><h2>Latest calls</h2><a href="#/calls">All calls</a></header>
      <${CallTable} state=${state} traces=${latestTraces(state).slice(0, 6)} />
    </section>
  `;
}

/** @param {{ state: State, insights: readonly Insight[] }} props */
function FindingsPanel({ state, insights }) {
  const [showsAll, setShowsAll] = useState(false);
  return html`
    <section class="panel look">
      <header><h2>Worth a look</h2></header>
      ${insights.length === 0 &&
        html`<p class="empty">${state.isChecking ? "Looking for problems…" : "Nothing stands out."}</p>`}
      <ul>
        ${insights.slice(0, showsAll ? undefined : MAX_SHOWN_FINDINGS).map((
          { title, cause, next, href, link, isBroken },
        ) =>
          html`
            <li class=${isBroken ? "broken" : ""}>
              <h3>${title}</h3>
              ${cause && html`<p class="cause">${cause}</p>`}
              ${next && html`<p>→ ${next}</p>`}
              ${href && html`<a href=${href} aria-label=${`${link}: ${title}`}>${link}</a>`}
            </li>
          `
        )}
      </ul>
      ${insights.length > MAX_SHOWN_FINDINGS && html`
        <p class="more">
          <button type="button" onClick=${() => setShowsAll(!showsAll)}>
            ${showsAll ? "Show fewer" : `Show ${formatCount(insights.length - MAX_SHOWN_FINDINGS, "other")}`}
          </button>
        </p>
      `}
      <${RecentNodeChanges} state=${state} />
    </section>
  `;
}

/**
 * The most recent node starts and stops that are listed. They are shown because a failure often begins with a start or
 * a stop.
 */
const MAX_SHOWN_NODE_CHANGES = 4;

/** @param {{ state: State }} props */
function RecentNodeChanges({ state }) {
  const { nodes, ended, time } = state;
  const nodeChanges = [
    ...nodes.flatMap(({ id, service, version, started }) =>
      started === undefined ? [] : { id, service, version, time: started * 1_000, what: "started" }
    ),
    ...ended.map((node) => ({ ...node, what: "ended" })),
  ].sort((a, b) => b.time - a.time);
  return html`
    <div class="lately">
      <h3>Started and ended</h3>
      <ul>
        ${nodeChanges.slice(0, MAX_SHOWN_NODE_CHANGES).map(({ id, service, version, time: at, what }) =>
          html`
            <li key=${`${id} ${what}`}>
              <span>${withoutPrefix(state, service)} ${version}</span>
              <span>${what} ${formatAge((time - at) / 1_000)} ago</span>
            </li>
          `
        )}
      </ul>
    </div>
  `;
}

/** @param {{ state: State }} props */
function NoServicesPanel({ state: { registry } }) {
  return html`
    <section class="panel welcome">
      <h2>${registry.error === undefined ? "No service is running here" : "The registry cannot be read"}</h2>
      <p>${registry.error ??
        `The ${registry.name} registry is empty. A service appears here as soon as it starts:`}</p>
      ${registry.error === undefined && html`
        <pre>muon new hello${"\n"}cd hello && npm install && npx muon dev</pre>
        <p>If yours are running, start this page with the registry that they use: <code>muon web --registry mdns</code></p>
      `}
    </section>
  `;
}
