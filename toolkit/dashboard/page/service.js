/**
 * The page of one service: its traffic, methods, nodes and dependencies, and a form for calling it.
 *
 * @module
 */

import { linkTo, queryOf } from "./address.js";
import { useRequest } from "./asked.js";
import { CallPanel } from "./call_panel.js";
import { Sparkline, TrafficChart } from "./charts.js";
import {
  formatAge,
  formatBytes,
  formatCoveredTime,
  formatDuration,
  formatNumber,
  formatPercent,
} from "./format.js";
import { html, useEffect, useRef } from "./preact.js";
import { Resources } from "./resources.js";
import { Routes } from "./routes.js";
import { callsAndDeliveriesOf, nodesOf, pointsOf, summarizePoints, withoutPrefix } from "./state.js";
import { Table } from "./table.js";

/** @import { MethodDetails, VersionDetails } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/**
 * @param {{ state: State, name: string, member: string | undefined }} props
 */
export function Service({ state, name, member }) {
  const service = state.services.find((each) => each.name === name);
  // A new schema comes with a new node.
  const key = nodesOf(state, name).map(({ id }) => id).join();
  /** @type {{ value?: readonly VersionDetails[], error?: string }} */
  const { value: knownVersions, error } = useRequest(`-/service${queryOf({ name })}`, { key });
  const versions = knownVersions ?? [];
  const emptyText = knownVersions ? "It has no methods that are known." : error ?? "Looking for methods…";
  const methods = methodsOf(versions);
  // Keep the shown method while no node has it, so that a restart does not erase the form.
  const shown = useRef(/** @type {MethodDetails | undefined} */ (undefined));
  const wanted = member || (shown.current ?? methods[0])?.member;
  const selectedMethod = shown.current = [...methods, shown.current].find((each) => each?.member === wanted);
  useEffect(() => void (member && revealCallPanel()), [member, selectedMethod?.member]);
  if (service === undefined) {
    return html`
      <section class="panel welcome">
        <h2>${name} is not running</h2>
        <p>No node of it is registered. <a href="#/services">Show all services</a></p>
      </section>
    `;
  }
  return html`
    <div class="columns service">
      <div class="stack">
        ${service.isGone && html`<p class="broken" role="alert">${name} has no node.</p>`}
        <section class="panel">
          <header>
            <h2>Traffic</h2>
            <a href=${linkTo(["calls"], { service: name, show: "failed" })}>Failed calls</a>
            <a href=${linkTo(["logs"], { service: name })}>Log</a>
          </header>
          <${TrafficChart} points=${callsAndDeliveriesOf(state, name)} />
          ${state.nodes.some((node) => node.service === name && node.sidecar) &&
            html`<p class="empty">Calls to a program behind a sidecar are not counted here.</p>`}
        </section>
        <${Methods} state=${state} name=${name} methods=${methods} chosen=${selectedMethod} emptyText=${emptyText} />
        <${Routes} key=${`routes ${name}`} state=${state} service=${service} />
        <${Nodes} state=${state} name=${name} />
        <${DependenciesPanel} state=${state} name=${name} />
        <${Resources} key=${name} name=${name} listed=${[
          ...new Set(versions.flatMap(({ uses }) => uses)),
        ]} />
      </div>
      <div class="stack">
        ${selectedMethod === undefined && methods.length > 0 &&
          html`
            <section class="panel welcome">
              <h2>${name} has no method ${member}</h2>
            </section>
          `}
        ${selectedMethod !== undefined && html`
          <${CallPanel} key=${`${name} ${selectedMethod.endpoint}`} state=${state} service=${name} method=${selectedMethod}
            versions=${versions} />
        `}
      </div>
    </div>
  `;
}

/** Scrolls to the form in a narrow window, where it is below all other panels. */
function revealCallPanel() {
  const panel = document.querySelector(".call");
  if (panel !== null && panel.getBoundingClientRect().top > innerHeight / 2) panel.scrollIntoView();
}

/**
 * Returns the methods of all versions. If several versions have a method, the description of the last one is used.
 *
 * @param {readonly VersionDetails[]} versions
 * @returns {readonly MethodDetails[]}
 */
function methodsOf(versions) {
  return [
    ...new Map(versions.flatMap(({ methods }) => methods.map((each) => [each.endpoint, each]))).values(),
  ];
}

const STREAM_KIND_LABELS = /** @type {Record<string, string>} */ ({
  server: "returns a stream",
  client: "takes a stream",
  bidi: "takes and returns a stream",
});

/**
 * @param {{ state: State, name: string, methods: readonly MethodDetails[], chosen: MethodDetails | undefined,
 *   emptyText: string }} props
 */
function Methods({ state, name, methods, chosen, emptyText }) {
  return html`
    <section class="panel">
      <header><h2>Methods</h2></header>
      ${methods.length === 0 && html`<p class="empty">${emptyText}</p>`}
      ${methods.length > 0 && html`
        <${Table} columns=${[
          "Method",
          [`Last ${formatCoveredTime(state.history)}`, "wide"],
          ["Calls", "number"],
          ["Median", "number wide"],
          ["Slowest 1%", "number wide"],
          ["Failed", "number"],
        ]}>
          ${methods.map((method) => {
            const points = pointsOf(state, `${name} ${method.endpoint}`);
            const { rate, share, p50, p99 } = summarizePoints(points);
            return html`
              <tr key=${method.endpoint} class=${method === chosen ? "chosen" : ""}>
                <td>
                  <a class="row signature" href=${`#/services/${name}/${method.member}`}
                    onClick=${method === chosen ? revealCallPanel : undefined}
                    aria-current=${method === chosen ? "true" : undefined}>
                    <b>${method.member}</b>(${method.takes === "any" ? "" : method.takes})
                  </a>
                  <small>${[method.description, STREAM_KIND_LABELS[method.kind]].filter(Boolean).join(
                    " · ",
                  )}</small>
                </td>
                <td class="wide">
                  <${Sparkline} points=${points} label="Calls a second" />
                </td>
                <td class="number">${formatNumber(rate)}/s</td>
                <td class="number wide">${formatDuration(p50)}</td>
                <td class="number wide">${formatDuration(p99)}</td>
                <td class=${`number ${share >= 0.01 ? "broken" : ""}`}>${formatPercent(share)}</td>
              </tr>
            `;
          })}
        <//>
      `}
    </section>
  `;
}

/** The label that is shown for each state of a node. */
const NODE_STATE_LABELS = {
  ok: "ok",
  down: "does not respond",
  plain: "ok, no statistics",
  unknown: "not asked",
};

/** @param {{ node: State["nodes"][number] }} props */
function NodeState({ node: { state, error, unready, recent } }) {
  if (unready !== undefined) return html`<td class="broken">not ready</td>`;
  if (state === "ok" && isFailing(recent)) return html`<td class="broken">calls fail</td>`;
  return html`<td class=${state === "down" ? "broken" : ""} title=${error}>${NODE_STATE_LABELS[state]}</td>`;
}

/** @param {State["nodes"][number]["recent"]} recent */
function isFailing(recent) {
  return recent !== undefined && recent.errors > 0 && recent.errors >= recent.requests * 0.01;
}

/** @param {{ node: State["nodes"][number] }} props */
function NodeFailures({ node: { recent } }) {
  if (recent === undefined) return html`<td class="number">–</td>`;
  const { requests, errors } = recent;
  return html`<td class=${`number ${isFailing(recent) ? "broken" : ""}`}>${formatNumber(errors)} of ${
    formatNumber(requests)
  }</td>`;
}

/** @param {{ state: State, name: string }} props */
function Nodes({ state, name }) {
  const nodes = nodesOf(state, name);
  return html`
    <section class="panel">
      <header>
        <h2>Nodes</h2>
      </header>
      <${Table} columns=${[
        "Node",
        "Version",
        ["Running", "number wide"],
        ["Failed in 1 min", "number"],
        ["Memory", "number"],
        ["Up", "number wide"],
        "State",
      ]}>
        ${nodes.map((node) =>
          html`
            <tr key=${node.id}>
              <td class="node">
                <code title=${node.id}>${node.short}</code>
                <small>${node.address}</small>
                ${Object.entries(node.labels).map(([key, value]) =>
                  html`<small key=${key}>${key}=${value}</small>`
                )}
              </td>
              <td>${node.version}</td>
              <td class="number wide">${node.inflight ?? "–"}</td>
              <${NodeFailures} node=${node} />
              <td class="number">${formatBytes(node.memory)}</td>
              <td class="number wide">${node.started === undefined
                ? "–"
                : formatAge(state.time / 1_000 - node.started)}</td>
              <${NodeState} node=${node} />
            </tr>
          `
        )}
      <//>
      ${nodes.filter(({ unready }) => unready !== undefined).map(({ id, short, unready }) =>
        html`<p key=${id} class="broken failing"><code>${short}</code> is not ready: ${unready}</p>`
      )}
    </section>
  `;
}

/** @param {{ state: State, name: string }} props */
function DependenciesPanel({ state, name }) {
  const { edges, topics } = state;
  const servicesAt = (/** @type {"from" | "to"} */ side) => {
    const ownSide = side === "to" ? "from" : "to";
    return edges.filter((edge) => edge[ownSide] === name && edge[side] !== "" && edge.topic === undefined)
      .map((edge) => ({ name: edge[side], rate: edge.rate }));
  };
  const renderServiceItems = (/** @type {readonly { name: string, rate: number }[]} */ list) =>
    list.map(({ name: each, rate }) =>
      html`
        <li key=${each}><a href=${`#/services/${each}`}>${withoutPrefix(
          state,
          each,
        )}</a> <small>${formatNumber(
          rate,
        )}/s</small></li>
      `
    );
  const renderTopicItems = (/** @type {readonly { topic: string, rate: number }[]} */ list) =>
    list.map(({ topic, rate }) =>
      html`
        <li key=${topic}><a href="#/events">${topic}</a> <small>${formatNumber(rate)}/s</small></li>
      `
    );
  const rows = [
    ["Calls", renderServiceItems(servicesAt("to"))],
    ["Called by", renderServiceItems(servicesAt("from"))],
    ["Publishes", renderTopicItems(topics.filter(({ publishers }) => publishers.includes(name)))],
    [
      "Handles",
      renderTopicItems(topics.filter(({ handlers }) => handlers.some(({ service }) => service === name))),
    ],
  ].filter(([, items]) => items.length > 0);
  if (rows.length === 0) return null;
  return html`
    <section class="panel">
      <header>
        <h2>What it uses</h2>
      </header>
      <dl class="uses">${rows.map(([title, items]) =>
        html`
          <div key=${title}>
            <dt>${title}</dt>
            <dd>
              <ul>${items}</ul>
            </dd>
          </div>
        `
      )}</dl>
    </section>
  `;
}
