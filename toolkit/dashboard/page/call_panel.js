/**
 * The panel that calls a method. It shows the input form, the response as it arrives, and why the call went to its
 * node.
 *
 * @module
 */

import { requestLines } from "./asked.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { bareToken, parseJsonExactly, useFields } from "./form.js";
import { formatDuration } from "./format.js";
import { useKeptState } from "./kept_state.js";
import { html, useEffect, useRef, useState } from "./preact.js";
import { RecordedInput } from "./recorded_input.js";
import { nodesOf } from "./state.js";
import { useTail } from "./tail.js";
import { NodeChoiceExplanation } from "./why.js";

/** @import { Decision } from "../../../plugin.ts" */
/** @import { MethodDetails, NodeView, PayloadView, VersionDetails } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/** The most values of a stream that the page shows. */
const MAX_SHOWN_VALUES = 200;

const STREAM_SCHEMA = {
  type: "array",
  description: "A list, whose items are sent as the values of the stream",
};

/** The methods that may change something, and whose call the user has already confirmed. */
const confirmedMethods = new Set();

/**
 * @typedef {{
 *   values: readonly string[], count: number, decision?: Decision, trace?: string, ms?: number,
 *   error?: { status: string, detail: string }, declared?: { type: string, data?: string },
 * }} Result
 */

/**
 * @param {{
 *   state: State, service: string, method: MethodDetails, versions: readonly VersionDetails[],
 *   recorded?: PayloadView["input"],
 * }} props `method` is used unless the version of the chosen node has its own description.
 */
export function CallPanel({ state, service, method, versions, recorded }) {
  const { endpoint, member } = method;
  const form = JSON.stringify([service, endpoint, recorded?.values]);
  const [node, setNode] = useKeptState(`node of ${form}`, /** @type {NodeView | undefined} */ (undefined));
  const { input, needsInput, kind, reads } =
    versions.find(({ version }) => version === node?.version)?.methods
      .find((each) => each.endpoint === endpoint) ?? method;
  const takesStream = kind === "client" || kind === "bidi";
  const root = input ?? {};
  const { value, view } = useFields(form)({
    name: takesStream ? "inputs" : "input",
    label: takesStream ? "Values" : "input",
    schema: takesStream ? STREAM_SCHEMA : root,
    root,
    isRequired: takesStream || needsInput,
  });
  const formRef = useRef(/** @type {HTMLFormElement | null} */ (null));
  const recordedItemsText = recorded?.values.join(",\n") ?? "";
  const originalInput = takesStream ? `[${recordedItemsText}]` : recordedItemsText;
  const [text, setText] = useKeptState(`text of ${form}`, originalInput);
  const [token, setToken] = useState("");
  const [result, setResult] = useKeptState(
    `result of ${form}`,
    /** @type {Result | undefined} */ (undefined),
  );
  const [runningCall, setRunningCall] = useState(/** @type {AbortController | undefined} */ (undefined));
  const [isConfirming, setConfirming] = useState(false);
  useEffect(() => () => runningCall?.abort(), [runningCall]);

  const makeCall = async () => {
    if (!formRef.current?.reportValidity()) return;
    confirmedMethods.add(`${service} ${endpoint}`);
    setConfirming(false);
    const stop = new AbortController();
    setRunningCall(stop);
    /** @type {Result} */
    let currentResult = { values: [], count: 0 };
    setResult(currentResult);
    // Draw once for each frame, because a stream may be much faster than the page.
    let frame = 0;
    const draw = () => {
      cancelAnimationFrame(frame);
      frame = 0;
      setResult(currentResult);
    };
    try {
      const inputValue = recorded === undefined ? value : parseJsonExactly(text);
      // The node restores dates, bytes and bigints, which a schema marks with `x-type`, only from JSON.
      const asJson = recorded !== undefined || JSON.stringify(root).includes('"x-type"');
      const inputFields = { [takesStream ? "inputs" : "input"]: inputValue, asJson };
      for await (
        const event of requestLines(
          "-/call",
          { service, endpoint, node: node?.id, token: bareToken(token), ...inputFields },
          stop.signal,
        )
      ) {
        currentResult = event.value === undefined ? { ...currentResult, ...event } : {
          ...currentResult,
          count: currentResult.count + 1,
          values: [...currentResult.values, event.value].slice(-MAX_SHOWN_VALUES),
        };
        frame ||= requestAnimationFrame(draw);
      }
    } catch (error) {
      if (!stop.signal.aborted) {
        currentResult = {
          ...currentResult,
          error: { status: error.isPassing ? "unavailable" : "refused", detail: error.message },
        };
      }
    }
    draw();
    setRunningCall(undefined);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (reads || confirmedMethods.has(`${service} ${endpoint}`)) void makeCall();
    else setConfirming(true);
  };
  const nodes = nodesOf(state, service);
  // Keep a chosen node that has left in the list, because a call must not go elsewhere unasked.
  const goneNodes = node === undefined || nodes.some(({ id }) => id === node.id) ? [] : [node];
  const nodeChoices = [...nodes, ...goneNodes];
  return html`
    <section class="panel call" aria-label=${`Call ${member}`}>
      <header><h2>Call ${member}</h2></header>
      <form ref=${formRef} onSubmit=${submit}>
        ${recorded !== undefined
          ? html`<${RecordedInput} text=${text} isCut=${
            recorded.isCut && text === originalInput
          } onChange=${setText} />`
          : view}
        ${(nodes.length > 1 || node) && html`
          <div class="field">
            <label for="field-node">node</label>
            <select id="field-node" value=${node?.id ?? ""} onChange=${(/** @type {any} */ { target }) =>
              setNode(nodeChoices.find(({ id }) => id === target.value))}>
              <option value="">any</option>
              ${nodeChoices.map(({ id, short, version }, at) =>
                html`<option key=${id} value=${id}>${short}, ${version}${
                  at >= nodes.length && ", gone"
                }</option>`
              )}
            </select>
          </div>
        `}
        <div class="field">
          <label for="field-token">token</label>
          <input id="field-token" type="password" autocomplete="off" aria-describedby="field-token-hint"
            value=${token} onInput=${(/** @type {any} */ { target }) => setToken(target.value)} />
          <small id="field-token-hint">Optional. Sent as a bearer token to this method only, and not kept.</small>
        </div>
        ${isConfirming
          ? html`
            <${ConfirmPrompt} yes="Yes, call it" onYes=${makeCall}
              onNo=${() =>
                setConfirming(false)}>${member} may change something. Call it? You are asked only once.<//>
          `
          : html`
            <div class="actions">
              <${ActionButton} class="main" disabled=${runningCall !== undefined}>Call<//>
              <${ActionButton} disabled=${runningCall === undefined} action=${() =>
                runningCall?.abort()}>Stop<//>
              ${recorded === undefined && html`<${CopyButton} text=${
                shellCommandOf(
                  { service, member, node: node?.short },
                  takesStream ? undefined : value,
                )
              }>Copy as command<//>`}
            </div>
          `}
      </form>
      ${result !== undefined &&
        html`<${CallResponse} result=${result} isRunning=${runningCall !== undefined} />`}
    </section>
  `;
}

/** @param {{ result: Result, isRunning: boolean }} props */
function CallResponse({ result, isRunning }) {
  const { count, error, declared, decision, ms, trace } = result;
  const { shown, box } = useTail(result, { isSliding: isRunning && count > MAX_SHOWN_VALUES });
  const { values } = shown;
  const statusText = error !== undefined
    ? declared === undefined ? error.status : `${declared.type} (${error.status})`
    : ms !== undefined
    ? count > 1 ? `ok, ${count} values` : "ok"
    : isRunning
    ? count > 0 ? `${count} values so far` : "waiting for the response"
    : `stopped after ${count === 1 ? "1 value" : `${count} values`}`;
  const statusClass = error === undefined || declared !== undefined ? "" : "broken";
  return html`
    <div class="response">
      <header>
        <b role="status" class=${statusClass}>${statusText}</b>
        ${ms !== undefined && html`<span>${formatDuration(ms)}</span>`}
        ${trace !== undefined &&
          html`<a href=${`#/calls/${trace}`}>Show the call</a>`}
      </header>
      ${error !== undefined && error.detail !== declared?.type &&
        html`<p class=${statusClass}>${error.detail}</p>`}
      ${declared?.data !== undefined && html`
        <div class="values" tabindex="0" role="region" aria-label="Data of the error">
          <${HighlightedJson} text=${declared.data} />
        </div>
      `}
      ${values.length > 0 && html`
        <div class="values" ...${box} tabindex="0" role="region" aria-label="Response">
          ${values.map((text, at) =>
            html`<${HighlightedJson} key=${shown.count - values.length + at} text=${text} />`
          )}
        </div>
      `}
      ${decision !== undefined && html`<${NodeChoiceExplanation} decision=${decision} />`}
    </div>
  `;
}

/**
 * Shows JSON, with different colours for keys and for string values.
 *
 * @param {{ text: string }} props
 */
export function HighlightedJson({ text }) {
  const textSegments = text.split(/("(?:[^"\\]|\\.)*"(?:\s*:)?)/);
  return html`
    <pre>${textSegments.map((part, at) =>
      at % 2 === 0 ? part : html`<span class=${part.endsWith(":") ? "name" : "text"}>${part}</span>`
    )}</pre>
  `;
}

/** @param {{ text: string, children: any }} props */
function CopyButton({ text, children }) {
  const [isCopied, setCopied] = useState(false);
  const copyToClipboard = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1_500);
  };
  return html`<button type="button" class="plain" title=${text} onClick=${copyToClipboard}>${
    isCopied ? "Copied" : children
  }</button>`;
}

/**
 * Returns the `muon call` shell command that makes the same call.
 *
 * @param {{ readonly service: string, readonly member: string, readonly node?: string }} method
 * @param {unknown} input
 */
export function shellCommandOf({ service, member, node = "" }, input) {
  const quoteForShell = (/** @type {string} */ text) =>
    /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
  const words = ["muon", "call", service, member];
  const isPlain = typeof input === "object" && input !== null && !Array.isArray(input) &&
    Object.entries(input).every(([key, value]) => /^\w+$/.test(key) && typeof value !== "object");
  if (isPlain) {
    for (const [key, value] of Object.entries(input)) {
      // Write a line break as JSON, because the console's field would join the lines.
      const isPlainText = typeof value === "string" && !/\p{Cc}/u.test(value);
      words.push(
        quoteForShell(isPlainText ? `${key}=${value}` : `${key}:=${JSON.stringify(value)}`),
      );
    }
  } else if (input !== undefined) words.push(quoteForShell(JSON.stringify(input)));
  if (node !== "") words.push("--node", node);
  return words.join(" ");
}
