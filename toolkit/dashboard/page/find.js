/**
 * Finds a service, a method or a topic from any page.
 *
 * @module
 */

import { html, useEffect, useRef, useState } from "./preact.js";

/** @import { State } from "./state.js" */

const SHOWN = 9;

/** @param {{ state: State }} props */
export function Find({ state }) {
  const [text, setText] = useState("");
  const [at, setAt] = useState(0);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => {
    const onKey = (/** @type {KeyboardEvent} */ event) => {
      const isTyping = /^(INPUT|TEXTAREA|SELECT)$/.test(document.activeElement?.tagName ?? "");
      const isWanted = event.key === "/" && !isTyping ||
        event.key === "k" && (event.metaKey || event.ctrlKey);
      if (!isWanted) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  const hits = text.trim() === "" ? [] : search(state, text);
  const close = () => {
    setText("");
    setAt(0);
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step !== undefined && hits.length > 0) {
      event.preventDefault();
      setAt((at + step + hits.length) % hits.length);
    } else if (event.key === "Enter" && hits[at] !== undefined) {
      location.hash = hits[at].href;
      close();
      input.current?.blur();
    } else if (event.key === "Escape") {
      close();
      input.current?.blur();
    }
  };
  return html`
    <div class="find" onFocusOut=${(/** @type {any} */ event) =>
      event.currentTarget.contains(event.relatedTarget) || close()}>
      <input ref=${input} type="text" role="combobox" aria-label="Find a service, a method or a topic"
        placeholder="Find or call"
        autocomplete="off" spellcheck=${false} aria-expanded=${hits.length > 0} aria-controls="hits"
        aria-autocomplete="list"
        aria-activedescendant=${hits.length > 0
          ? `hit-${at}`
          : undefined} value=${text} onKeyDown=${onKeyDown}
        onInput=${(/** @type {any} */ event) => {
          setText(event.target.value);
          setAt(0);
        }} />
      <kbd aria-hidden="true">/</kbd>
      <ul id="hits" role="listbox" aria-label="Found" hidden=${text.trim() === ""}>
        ${hits.map(({ name, kind, href }, index) =>
          html`
            <li key=${href} id=${`hit-${index}`} role="option" aria-selected=${index === at}
              onMouseDown=${(/** @type {Event} */ event) => {
                event.preventDefault();
                location.hash = href;
                close();
                input.current?.blur();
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
 * What has all words in its name; names that begin with the text come first.
 *
 * @param {State} state
 * @param {string} text
 */
export function search({ services, topics, prefix }, text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const all = [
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
  const rank = (/** @type {string} */ name) => {
    const bare = name.toLowerCase().slice(name.startsWith(prefix) ? prefix.length : 0);
    return bare.startsWith(words[0]) ? 0 : bare.includes(` ${words[0]}`) ? 1 : 2;
  };
  return all.filter(({ name }) => words.every((word) => name.toLowerCase().includes(word)))
    .sort((a, b) => rank(a.name) - rank(b.name)).slice(0, SHOWN);
}
