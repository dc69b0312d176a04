/**
 * The dashboard of `muon web`.
 *
 * @module
 */

import { SignOutButton } from "./access.js";
import { readAddress } from "./address.js";
import { ignoreRepeatedPresses } from "./buttons.js";
import { Calls } from "./calls.js";
import { Console } from "./console.js";
import { Events } from "./events.js";
import { SearchBox } from "./find.js";
import { formatCount, formatTime } from "./format.js";
import { useLiveState } from "./live.js";
import { Logs } from "./logs.js";
import { Overview } from "./overview.js";
import { isPaused, useUnlessPaused } from "./pause.js";
import { html, render, useEffect, useLayoutEffect, useState } from "./preact.js";
import { Requests } from "./requests.js";
import { Service } from "./service.js";
import { Services } from "./services.js";
import { nodesOf, prefixIn, withoutPrefix } from "./state.js";
import { Workflows } from "./workflows.js";

/** @import { State } from "./state.js" */

/** The dashboard's pages: the path, the name and the icon's SVG path of each. */
const PAGES = [
  ["", "Map", "M2 6h4v4H2zM10 2h4v4h-4zM10 10h4v4h-4zM6 8h2M8 4v8M8 4h2M8 12h2"],
  ["services", "Services", "M2 3h12v4H2zM2 9h12v4H2zM4.5 5h.01M4.5 11h.01"],
  ["requests", "Requests", "M2 5h11M10 2l3 3-3 3M14 11H3M6 8l-3 3 3 3"],
  ["calls", "Calls", "M2 4h8M4 8h8M7 12h7"],
  ["events", "Events", "M8 6.2a1.8 1.8 0 1 0 0 3.6 1.8 1.8 0 0 0 0-3.6M8 2v4M8 10v4M2 8h4M10 8h4"],
  ["workflows", "Workflows", "M2 2h5v4H2zM9 10h5v4H9zM4.5 6v6H9"],
  ["logs", "Logs", "M2 3h12M2 6.5h9M2 10h12M2 13.5h7"],
  ["console", "Console", "M2.5 4l4 4-4 4M8.5 12.5h5"],
];

function App() {
  const { state: latestState, outage } = useLiveState();
  const state = useUnlessPaused(latestState);
  const [, renderAgain] = useState({});
  useEffect(() => addEventListener("hashchange", () => renderAgain({})), []);
  const route = readAddress().segments;
  // A layout effect runs before the effects with which a page scrolls to one of its parts.
  useLayoutEffect(() => void scrollTo(0, 0), [route.join("/")]);
  const [page = "", name, detail] = route;
  const title = page === "services" && name ? name : PAGES.find(([path]) => path === page)?.[1] ?? "Map";
  useEffect(() => {
    document.title = `${title} · muon`;
  }, [title]);
  const { count: deadLetterCount = 0, isPartial = false } = state?.letters ?? {};
  // These pages would say that nothing runs, although nobody knows that. The map says what is wrong.
  const lacksRegistry = state?.registry.error !== undefined && state.services.length === 0 &&
    ["services", "calls", "events"].includes(page);
  return html`
    <a class="skip" href="#main" onClick=${(/** @type {Event} */ event) => {
      event.preventDefault();
      document.querySelector("main")?.focus();
    }}>Skip to the page</a>
    <header class="side">
      <a class="brand" href="#/">
        <svg viewBox="0 0 32 32" aria-hidden="true"><path d="M4 26C12 25 22 19 27 5" /><circle cx="15.5" cy="19.5" r="4.6" /></svg>
        muon
      </a>
      <nav aria-label="Pages">
        ${PAGES.map(([path, label, icon]) =>
          html`
            <a key=${path} href=${`#/${path}`} aria-current=${path === page ? "page" : undefined}>
              <svg viewBox="0 0 16 16" aria-hidden="true"><path d=${icon} /></svg>${label}
              ${path === "events" && deadLetterCount > 0 && html`
                <b title="Dead letters"><span class="hidden">Dead letters: </span>${deadLetterCount}${isPartial &&
                  "+"}</b>
              `}
            </a>
          `
        )}
      </nav>
      <p class=${`live ${outage ? "broken" : ""}`}>
        ${outage
          ? "stale"
          : state === undefined
          ? "connecting"
          : `${isPaused() ? "paused" : "live"}, ${state.registry.name} registry`}
      </p>
      <${SignOutButton} />
      <p class=${`notice ${outage ? "broken" : ""}`} role="status">
        ${outage
          ? `${state ? `Stale since ${formatTime(state.time)}: ` : ""}${outage}. Trying again…`
          : isPaused()
          ? "Paused while you are in the list"
          : ""}
      </p>
    </header>
    <main id="main" tabindex="-1">
      ${state === undefined ? html`<p class="empty">Looking for services…</p>` : html`
        <div class="top">
          <${Title} state=${state} page=${page} title=${title} />
          <${SearchBox} state=${state} />
        </div>
        ${lacksRegistry
          ? html`<${Overview} state=${state} />`
          : page === "services" && name
          ? html`<${Service} key=${name} state=${state} name=${name} member=${detail} />`
          : page === "services"
          ? html`<${Services} state=${state} />`
          : page === "requests"
          ? html`<${Requests} state=${state} />`
          : page === "calls"
          ? html`<${Calls} state=${state} id=${name} />`
          : page === "events"
          ? html`<${Events} state=${state} />`
          : page === "workflows"
          ? html`<${Workflows} route=${route.slice(1)} />`
          : page === "logs"
          ? html`<${Logs} state=${state} />`
          : page === "console"
          ? html`<${Console} />`
          : html`<${Overview} state=${state} />`}
      `}
    </main>
  `;
}

/** @param {{ state: State, page: string, title: string }} props */
function Title({ state, page, title }) {
  const { services, nodes } = state;
  const service = services.find(({ name }) => page === "services" && name === title);
  if (service === undefined) {
    return html`
      <h1>${title}</h1>
      <p>${page === "" && services.length > 0 &&
        `${formatCount(services.length, "service")} on ${formatCount(nodes.length, "node")}`}</p>
    `;
  }
  const { owner } = service.metadata;
  const deployment = service.isGone
    ? "no node"
    : `${service.versions.join(" and ")} on ${formatCount(nodesOf(state, title).length, "node")}`;
  return html`
    <h1><span>${prefixIn(state, title)}</span>${withoutPrefix(state, title)}</h1>
    <p>${deployment}${owner && `, owned by ${owner}`}</p>
  `;
}

// Follow no link at the second click of a double click, because the first click may have brought it under the pointer.
addEventListener("click", (event) => {
  if (event.detail > 1 && /** @type {Element} */ (event.target).closest("a")) event.preventDefault();
});
ignoreRepeatedPresses();
document.querySelector(".unloaded")?.remove();
render(html`<${App} />`, document.body);
