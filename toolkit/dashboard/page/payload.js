/**
 * The input and output of a recorded call, and the form that sends the call again.
 *
 * @module
 */

import { queryOf } from "./address.js";
import { useRequest } from "./asked.js";
import { CallPanel, HighlightedJson } from "./call_panel.js";
import { useKeptState } from "./kept_state.js";
import { html } from "./preact.js";

/** @import { PayloadView, SpanView, VersionDetails } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/** @param {{ state: State, trace: string, span: SpanView }} props */
export function Payload({ state, trace, span }) {
  /** @type {{ value?: PayloadView | null }} */
  const { value: payload } = useRequest(`-/payload${queryOf({ span: span.id, trace })}`, {
    interval: Infinity,
  });
  const [isSending, setSending] = useKeptState(`sending ${span.id}`, false);
  if (payload === undefined) return null;
  if (payload === null) {
    return html`<p class="empty">The input and output of this call are no longer known.</p>`;
  }
  const isCall = span.kind === "server";
  return html`
    <div class="payload">
      <${RecordedValues} title=${isCall ? "Input" : "Event"} ...${payload.input} />
      ${isCall && html`<${RecordedValues} title="Output" ...${payload.output} />`}
      ${isCall && !isSending &&
        html`<button type="button" onClick=${() => setSending(true)}>Send again…</button>`}
      ${isSending && html`<${ResendForm} state=${state} span=${span} input=${payload.input} />`}
    </div>
  `;
}

/** @param {{ title: string } & PayloadView["input"]} props */
function RecordedValues({ title, values, isCut }) {
  return html`
    <h3>${title}${isCut && html`<small>${" "}not recorded in full</small>`}</h3>
    <div class="values" tabindex="0" role="region" aria-label=${title}>
      ${values.length === 0
        ? "none"
        : values.map((text, at) => html`<${HighlightedJson} key=${at} text=${text} />`)}
    </div>
  `;
}

/** @param {{ state: State, span: SpanView, input: PayloadView["input"] }} props */
function ResendForm({ state, span: { service, endpoint }, input }) {
  /** @type {{ value?: readonly VersionDetails[] }} */
  const { value: versions } = useRequest(`-/service${queryOf({ name: service })}`, { interval: Infinity });
  if (versions === undefined) return null;
  const method = versions.flatMap(({ methods }) => methods).findLast((each) => each.endpoint === endpoint);
  if (method === undefined) return html`<p>No running node of ${service} has this method.</p>`;
  return html`
    <${CallPanel} state=${state} service=${service} method=${method} versions=${versions}
      recorded=${input} />
  `;
}
