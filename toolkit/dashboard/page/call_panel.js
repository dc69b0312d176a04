/**
 * The panel that calls a method. It shows the input form, the response as it arrives, and why the call went to its
 * node.
 *
 * @module
 */

import { requestLines } from "./asked.js";
import { ConfirmPrompt } from "./buttons.js";
import { Field, Fields, initialValueOf, JsonField, simplifySchema } from "./form.js";
import { formatDuration } from "./format.js";
import { html, useEffect, useRef, useState } from "./preact.js";
import { parseJsonExactly, RecordedInput } from "./recorded_input.js";
import { nodesOf } from "./state.js";
import { NodeChoiceExplanation } from "./why.js";

/** @import { Decision } from "../../../plugin.ts" */
/** @import { MethodDetails, PayloadView } from "../model.ts" */
/** @import { State } from "./state.js" */

/** The most values of a stream that the page shows. */
const MAX_SHOWN_VALUES = 200;

/** The methods that may change something, and whose call the user has already confirmed. */
const confirmedMethods = new Set();

/**
 * @typedef {{
 *   values: readonly string[], count: number, decision?: Decision, trace?: string, ms?: number,
 *   error?: { status: string, detail: string }, declared?: { type: string, data?: string },
 * }} Result
 */

/** @param {{ state: State, service: string, method: MethodDetails, recorded?: PayloadView["input"] }} props */
export function CallPanel({ state, service, method, recorded }) {
  const { endpoint, member, input, kind } = method;
  const takesStream = kind === "client" || kind === "bidi";
  const [value, setValue] = useState(() =>
    takesStream ? [] : input === null ? undefined : initialValueOf(input, input)
  );
  const recordedItemsText = recorded?.values.join(",\n") ?? "";
  const originalInput = takesStream ? `[${recordedItemsText}]` : recordedItemsText;
  const [text, setText] = useState(originalInput);
  const [node, setNode] = useState("");
  const [token, setToken] = useState("");
  const [result, setResult] = useState(/** @type {Result | undefined} */ (undefined));
  const [runningCall, setRunningCall] = useState(/** @type {AbortController | undefined} */ (undefined));
  const [isConfirming, setConfirming] = useState(false);
  useEffect(() => () => runningCall?.abort(), [runningCall]);

  const makeCall = async () => {
    confirmedMethods.add(`${service} ${endpoint}`);
    setConfirming(false);
    const stop = new AbortController();
    setRunningCall(stop);
    /** @type {Result} */
    let currentResult = { values: [], count: 0 };
    setResult(currentResult);
    try {
      const inputValue = recorded === undefined ? value : parseJsonExactly(text);
      const inputFields = { [takesStream ? "inputs" : "input"]: inputValue, asJson: recorded !== undefined };
      for await (
        const event of requestLines(
          "-/call",
          { service, endpoint, node, token, ...inputFields },
          stop.signal,
        )
      ) {
        currentResult = event.value === undefined ? { ...currentResult, ...event } : {
          ...currentResult,
          count: currentResult.count + 1,
          values: [...currentResult.values, event.value].slice(-MAX_SHOWN_VALUES),
        };
        setResult(currentResult);
      }
    } catch (error) {
      if (!stop.signal.aborted) {
        setResult({
          ...currentResult,
          error: { status: error.isPassing ? "unavailable" : "refused", detail: error.message },
        });
      }
    }
    setRunningCall(undefined);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (method.reads || confirmedMethods.has(`${service} ${endpoint}`)) void makeCall();
    else setConfirming(true);
  };
  const nodes = nodesOf(state, service);
  const schema = input === null ? undefined : simplifySchema(input, input);
  const hasFields = schema?.type === "object" && schema.properties !== undefined;
  return html`
    <section class="panel call" aria-label=${`Call ${member}`}>
      <header><h2>Call ${member}</h2></header>
      <form onSubmit=${submit}>
        ${recorded !== undefined
          ? html`<${RecordedInput} text=${text} isCut=${
            recorded.isCut && text === originalInput
          } onChange=${setText} />`
          : takesStream
          ? html`
            <div class="field">
              <label for="field-inputs">Values</label>
              <${JsonField} control=${{
                id: "field-inputs",
                "aria-describedby": "field-inputs-hint",
              }} value=${value} onChange=${setValue} />
              <small id="field-inputs-hint">A JSON list: each item is sent as one value of the stream.</small>
            </div>
          `
          : hasFields
          ? html`<${Fields} name="input" schema=${schema} root=${input} value=${value} onChange=${setValue} />`
          : html`
            <${Field} name="input" label="input" schema=${schema ?? {}} root=${input ?? {}} value=${value}
              isRequired=${false} onChange=${setValue} />
          `}
        ${nodes.length > 1 && html`
          <div class="field">
            <label for="field-node">node</label>
            <select id="field-node" value=${node} onChange=${(/** @type {any} */ { target }) =>
              setNode(target.value)}>
              <option value="">any</option>
              ${nodes.map(({ short, version }) =>
                html`<option key=${short} value=${short}>${short}, ${version}</option>`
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
              ${runningCall === undefined
                ? html`<button class="main">Call</button>`
                : html`<button type="button" onClick=${() => runningCall.abort()}>Stop</button>`}
              ${recorded === undefined && html`<${CopyButton} text=${
                shellCommandOf(
                  { service, member, node },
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
  const { values, count, error, declared, decision, ms, trace } = result;
  const listRef = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => {
    if (listRef.current !== null) listRef.current.scrollTop = listRef.current.scrollHeight;
  }, [count]);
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
        <div class="values" ref=${listRef} tabindex="0" role="region" aria-label="Response">
          ${values.map((text, at) =>
            html`<${HighlightedJson} key=${count - values.length + at} text=${text} />`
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
      words.push(
        quoteForShell(typeof value === "string" ? `${key}=${value}` : `${key}:=${JSON.stringify(value)}`),
      );
    }
  } else if (input !== undefined) words.push(quoteForShell(JSON.stringify(input)));
  if (node !== "") words.push("--node", node);
  return words.join(" ");
}
