/**
 * Runs commands of `muon`, and shows their output as it arrives.
 *
 * @module
 */

import { ConfirmPrompt, postAndReadLines } from "./call_panel.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./preact.js";

/** The most characters of output that the page retains. */
const MAX_OUTPUT_LENGTH = 100_000;
/** Width of a character of the output, in px. */
const CHARACTER_WIDTH = 7.6;
const EXAMPLES = ["list", "health", "stats", "doctor", "help"];

/** @type {string[]} The history of commands, latest first. */
const commandHistory = [];

/** @typedef {{ text: string, output: string, code?: number, confirm?: string }} Run */

export function Console() {
  const [run, setRun] = useState(/** @type {Run | undefined} */ (undefined));
  const [running, setRunning] = useState(/** @type {AbortController | undefined} */ (undefined));
  const input = useRef(/** @type {any} */ (null));
  const output = useRef(/** @type {HTMLElement | null} */ (null));
  const historyIndex = useRef(-1);
  useEffect(() => () => running?.abort(), [running]);
  useLayoutEffect(() => input.current.focus(), []);
  useEffect(() => output.current?.scrollTo(0, run?.code === undefined ? 1e9 : 0), [run]);

  const start = async (/** @type {string} */ text, confirmed = false) => {
    running?.abort();
    const stop = new AbortController();
    setRunning(stop);
    if (commandHistory[0] !== text) commandHistory.unshift(text);
    historyIndex.current = -1;
    input.current.value = "";
    input.current.focus();
    /** @type {Run} */
    let currentRun = { text, output: "" };
    setRun(currentRun);
    const width = Math.max(80, Math.floor(input.current.form.clientWidth / CHARACTER_WIDTH) - 8);
    try {
      for await (
        const { out = "", err = "", ...end } of postAndReadLines(
          "-/command",
          { text, width, confirmed },
          stop.signal,
        )
      ) {
        // Keep only the output since the last "clear screen" sequence, which `--watch` writes before each table.
        const screen = (currentRun.output + out + err).split("\x1b[H\x1b[2J").pop() ?? "";
        setRun(currentRun = { ...currentRun, ...end, output: screen.slice(-MAX_OUTPUT_LENGTH) });
      }
    } catch (error) {
      if (!stop.signal.aborted) setRun({ ...currentRun, output: currentRun.output + error.message, code: 1 });
    }
    setRunning((latest) => latest === stop ? undefined : latest);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    void start(input.current.value.trim().replace(/^muon /, "") || "help");
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Escape") running?.abort();
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    historyIndex.current = Math.max(-1, Math.min(commandHistory.length - 1, historyIndex.current + step));
    input.current.value = commandHistory[historyIndex.current] ?? "";
  };
  const decline = () => {
    setRun(undefined);
    input.current.focus();
  };
  return html`
    <section class="panel console">
      <form class="actions" onSubmit=${submit}>
        <input ref=${input} aria-label="Command" placeholder="A muon command, such as get SERVICE" autocomplete="off"
          autocapitalize="off" spellcheck=${false} onKeyDown=${onKeyDown} />
        <button class="main">Run</button>
        ${running && html`<button type="button" onClick=${() => running.abort()}>Stop</button>`}
      </form>
      <p>${EXAMPLES.map((text) =>
        html`<button class="plain" onClick=${() => start(text)}>${text}</button>`
      )}</p>
      ${run && html`
        <div class="response">
          <header>
            <code>muon ${run.text}</code>
            ${!run.confirm &&
              html`<b role="status" class=${run.code ? "broken" : ""}>${statusOf(run, running)}</b>`}
          </header>
          ${run.confirm && html`
            <${ConfirmPrompt} verb="run" onYes=${() => start(run.text, true)} onNo=${decline}>
              ${run.confirm} may change something. Run it?
            <//>
          `}
          ${run.output &&
            html`<pre class="values" ref=${output} tabindex="0" role="region" aria-label="Output">${run.output}</pre>`}
        </div>
      `}
    </section>
  `;
}

/**
 * @param {Run} run
 * @param {AbortController | undefined} running
 */
function statusOf({ code }, running) {
  if (code === undefined) return running ? "running" : "stopped";
  return code === 0 ? "ok" : `exit code ${code}`;
}
