/**
 * Why a call went to its node, in words.
 *
 * @module
 */

import { count } from "./format.js";
import { html } from "./preact.js";

/** @import { Decision } from "../../../plugin.ts" */

/** What the selector says of a node that it left out. */
const REASONS = /** @type {Record<string, string>} */ ({
  ejected: "left out: calls to it failed lately",
  unready: "left out: it is not ready",
  tried: "left out: this call had failed there",
  endpoint: "left out: it has no such method",
  schema: "left out: it takes or returns other values",
  subset: "left out: this caller uses others",
  weight: "left out: others have more weight",
  node: "left out: the caller chose a node",
});

/**
 * @param {{ decision: Decision, by?: string }} props `by`: the service that called.
 */
export function Why({ decision, by }) {
  const { service, registry, strategy, picked, known, nodes } = decision;
  const weights = nodes.reduce((sum, { weight = 0, leftOutBy }) => sum + (leftOutBy === "" ? weight : 0), 0);
  const nodesText = `${count(known, "node")} of ${service}`;
  return html`
    <div class="why">
      <h3>Why this node</h3>
      <p>
        ${by
          ? `${by} knew ${nodesText}`
          : `${nodesText} ${known === 1 ? "was" : "were"} known`} from the ${registry} registry.
        ${picked === undefined ? " None could serve the call." : known > 1 ? ` Strategy: ${strategy}.` : ""}
      </p>
      <ul>
        ${nodes.map(({ id, version, address, leftOutBy, weight, unready }) => {
          const failing = unready === undefined ? "" : `, failing: ${unready}`;
          const isPicked = id === picked;
          const share = weight !== undefined && weights > 0 && leftOutBy === ""
            ? `, gets ${Math.round(weight / weights * 100)}% of the calls`
            : "";
          return html`
            <li key=${id} class=${isPicked ? "picked" : ""}>
              <code title=${`${id} at ${address}`}>${shortId(service, id)}</code>
              <span>${version}${share}${failing}</span>
              <span>${isPicked
                ? "✓ picked"
                : leftOutBy === ""
                ? "could have been"
                : REASONS[leftOutBy.split("=", 1)[0]] ?? `left out by ${leftOutBy}`}</span>
            </li>
          `;
        })}
      </ul>
    </div>
  `;
}

/**
 * The beginning of a node's id, without the service.
 *
 * @param {string} service
 * @param {string} id
 */
export function shortId(service, id) {
  return (id.startsWith(`${service}-`) ? id.slice(service.length + 1) : id).slice(0, 8);
}
