/**
 * The search box that is on every page. It finds a service, a method, a topic or a trace.
 *
 * @module
 */

import { traceIdIn } from "./format.js";
import { html, useEffect, useRef, useState } from "./preact.js";

/** @import { State } from "./state.js" */

const MAX_SEARCH_RESULTS = 9;

/** @param {{ state: State }} props */
export function SearchBox({ state }) {
  const [text, setText] = useState("");
  const [selectedIndex, setSelectedIndex] = useState(0);
  const inputRef = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => {
    const onKey = (/** @type {KeyboardEvent} */ event) => {
      const isTyping = /^(INPUT|TEXTAREA|SELECT)$/.test(document.activeElement?.tagName ?? "");
      const isSearchShortcut = event.key === "/" && !isTyping ||
        event.key === "k" && (event.metaKey || event.ctrlKey);
      if (!isSearchShortcut) return;
      event.preventDefault();
      inputRef.current?.focus();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  const hits = text.trim() === "" ? [] : search(state, text);
  const close = () => {
    setText("");
    setSelectedIndex(0);
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    const selectionStep = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (selectionStep !== undefined && hits.length > 0) {
      event.preventDefault();
      setSelectedIndex((selectedIndex + selectionStep + hits.length) % hits.length);
    } else if (event.key === "Enter" && hits[selectedIndex] !== undefined) {
      location.hash = hits[selectedIndex].href;
      close();
      inputRef.current?.blur();
    } else if (event.key === "Escape") {
      close();
      inputRef.current?.blur();
    }
  };
  return html`
    <div class="find" onFocusOut=${(/** @type {any} */ event) =>
      event.currentTarget.contains(event.relatedTarget) || close()}>
      <input ref=${inputRef} type="text" role="combobox" aria-label="Find a service, a method, a topic or a trace"
        placeholder="Find or call"
        autocomplete="off" spellcheck=${false} aria-expanded=${hits.length > 0} aria-controls="hits"
        aria-autocomplete="list"
        aria-activedescendant=${hits.length > 0
          ? `hit-${selectedIndex}`
          : undefined} value=${text} onKeyDown=${onKeyDown}
        onInput=${(/** @type {any} */ event) => {
          setText(event.target.value);
          setSelectedIndex(0);
        }} />
      <kbd aria-hidden="true">/</kbd>
      <ul id="hits" role="listbox" aria-label="Found" hidden=${text.trim() === ""}>
        ${hits.map(({ name, kind, href }, index) =>
          html`
            <li key=${href} id=${`hit-${index}`} role="option" aria-selected=${index === selectedIndex}
              onMouseDown=${(/** @type {Event} */ event) => {
                event.preventDefault();
                location.hash = href;
                close();
                inputRef.current?.blur();
              }}>${name}<small>${kind}</small></li>
          `
        )}
        ${hits.length === 0 &&
          html`<li role="option" aria-selected="false" aria-disabled="true">Nothing found</li>`}
      </ul>
    </div>
  `;
}

/**
 * Returns the services, methods and topics whose names contain all the words of the text. Names that begin with the
 * first word come first. For the id of a trace, returns that trace.
 *
 * @param {State} state
 * @param {string} text
 */
export function search({ services, topics, prefix }, text) {
  const trace = traceIdIn(text);
  if (trace !== undefined) return [{ name: trace, kind: "trace", href: `#/calls/${trace}` }];
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const candidates = [
    ...services.map(({ name }) => ({ name, kind: "service", href: `#/services/${name}` })),
    ...services.flatMap(({ name, methods }) =>
      methods.map(({ member }) => ({
        name: `${name} ${member}`,
        kind: "method",
        href: `#/services/${name}/${member}`,
      }))
    ),
    ...topics.map(({ topic }) => ({ name: topic, kind: "topic", href: "#/events" })),
  ];
  const rankOf = (/** @type {string} */ name) => {
    const unprefixedName = name.toLowerCase().slice(name.startsWith(prefix) ? prefix.length : 0);
    return unprefixedName.startsWith(words[0]) ? 0 : unprefixedName.includes(` ${words[0]}`) ? 1 : 2;
  };
  return candidates.filter(({ name }) => words.every((word) => name.toLowerCase().includes(word)))
    .sort((a, b) => rankOf(a.name) - rankOf(b.name)).slice(0, MAX_SEARCH_RESULTS);
}
