/**
 * Runs commands of `muon`, and shows their output as it arrives.
 *
 * @module
 */

import { requestLines } from "./asked.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { useKeptState } from "./kept_state.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./preact.js";
import { useTail } from "./tail.js";

/** The most characters of output that the page retains. */
const MAX_OUTPUT_LENGTH = 200_000;
/** The shortest time between two renderings of the output, in ms. Each costs a layout of the whole text. */
const RENDER_INTERVAL = 200;
/** Width of a character of the output, in px. */
const CHARACTER_WIDTH = 7.6;
const OMISSION = "… earlier output is left out\n";
const EXAMPLE_COMMANDS = ["list", "health", "stats", "doctor", "help"];

/** @type {string[]} The history of commands, latest first. */
const commandHistory = [];

/** @typedef {{ text: string, output: string, code?: number, confirm?: string }} Run */

export function Console() {
  const [run, setRun] = useKeptState("console", /** @type {Run | undefined} */ (undefined));
  const [runController, setRunController] = useState(/** @type {AbortController | undefined} */ (undefined));
  const inputRef = useRef(/** @type {any} */ (null));
  const historyIndexRef = useRef(-1);
  useEffect(() => () => runController?.abort(), [runController]);
  useLayoutEffect(() => inputRef.current.focus(), []);
  const output = run?.output ?? "";
  const { shown, box } = useTail(output, {
    isSliding: runController !== undefined && output.startsWith(OMISSION),
    showsStart: run?.code !== undefined,
  });

  const start = async (/** @type {string} */ text, confirmed = false) => {
    runController?.abort();
    const stop = new AbortController();
    setRunController(stop);
    if (commandHistory[0] !== text) commandHistory.unshift(text);
    historyIndexRef.current = -1;
    inputRef.current.value = "";
    inputRef.current.focus();
    /** @type {Run} */
    let currentRun = { text, output: "" };
    setRun(currentRun);
    const widthInCharacters = Math.max(
      80,
      Math.floor(inputRef.current.form.clientWidth / CHARACTER_WIDTH) - 8,
    );
    let newText = "";
    let ending = {};
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let renderTimer;
    const show = () => {
      clearTimeout(renderTimer);
      renderTimer = undefined;
      const previousRun = currentRun;
      const nextRun = currentRun = {
        ...currentRun,
        ...ending,
        output: appendOutput(currentRun.output, newText),
      };
      newText = "";
      // Leave the output of a later command alone.
      setRun((shownRun) => shownRun === previousRun ? nextRun : shownRun);
    };
    try {
      const body = { text, width: widthInCharacters, confirmed };
      for await (const { out = "", err = "", ...end } of requestLines("-/command", body, stop.signal)) {
        newText += out + err;
        ending = end;
        renderTimer ??= setTimeout(show, RENDER_INTERVAL);
      }
    } catch (error) {
      if (!stop.signal.aborted) [newText, ending] = [newText + error.message, { code: 1 }];
    }
    show();
    setRunController((latest) => latest === stop ? undefined : latest);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    void start(inputRef.current.value.trim().replace(/^muon /, "") || "help");
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    // Ctrl-C ends a command, as the commands say, unless it copies a selection.
    const isInterrupt = event.ctrlKey && event.key === "c" && String(getSelection()) === "";
    if (event.key === "Escape" || isInterrupt) runController?.abort();
    const historyStep = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (historyStep === undefined) return;
    event.preventDefault();
    historyIndexRef.current = Math.max(
      -1,
      Math.min(commandHistory.length - 1, historyIndexRef.current + historyStep),
    );
    inputRef.current.value = commandHistory[historyIndexRef.current] ?? "";
  };
  const declineConfirmation = () => {
    setRun(undefined);
    inputRef.current.focus();
  };
  return html`
    <section class="panel console">
      <form class="actions" onSubmit=${submit}>
        <input ref=${inputRef} aria-label="Command" placeholder="A muon command, such as get SERVICE"
          autocomplete="off"
          autocapitalize="off" spellcheck=${false} onKeyDown=${onKeyDown} />
        <${ActionButton} class="main">Run<//>
        <${ActionButton} disabled=${!runController} action=${() => runController?.abort()}>Stop<//>
      </form>
      <p>${EXAMPLE_COMMANDS.map((text) =>
        html`<${ActionButton} class="plain" action=${() => void start(text)}>${text}<//>`
      )}</p>
      ${run && html`
        <div class="response">
          <header>
            <code>muon ${run.text}</code>
            ${!run.confirm &&
              html`<b role="status" class=${run.code ? "broken" : ""}>${statusOf(run, runController)}</b>`}
          </header>
          ${run.confirm && html`
            <${ConfirmPrompt} yes="Yes, run it" onYes=${() =>
              start(run.text, true)} onNo=${declineConfirmation}>
              ${run.confirm} may change something. Run it?
            <//>
          `}
          ${run.output &&
            html`<pre class="values" ...${box} tabindex="0" role="region" aria-label="Output">${shown}</pre>`}
        </div>
      `}
    </section>
  `;
}

/**
 * Returns the output with more text, shortened to its last lines if it is too long.
 *
 * @param {string} output
 * @param {string} more
 */
function appendOutput(output, more) {
  // Keep only the output since the last "clear screen" sequence, which `--watch` writes before each table.
  const text = (output + more).split("\x1b[H\x1b[2J").pop() ?? "";
  if (text.length <= MAX_OUTPUT_LENGTH) return text;
  return `${OMISSION}${text.slice(-MAX_OUTPUT_LENGTH).replace(/^.*\n(?=.)/, "")}`;
}

/**
 * @param {Run} run
 * @param {AbortController | undefined} runController
 */
function statusOf({ code }, runController) {
  if (code === undefined) return runController ? "running" : "stopped";
  return code === 0 ? "ok" : `exit code ${code}`;
}
