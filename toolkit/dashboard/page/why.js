/**
 * Explains in words why a call was sent to the node that served it.
 *
 * @module
 */

import { formatCount } from "./format.js";
import { html } from "./preact.js";

/** @import { Decision } from "../../../plugin.ts" */

/** The text for each reason why the node selector excluded a node. */
const EXCLUSION_REASONS = /** @type {Record<string, string>} */ ({
  ejected: "left out: calls to it failed lately",
  unready: "left out: it is not ready",
  tried: "left out: this call had failed there",
  endpoint: "left out: it has no such method",
  schema: "left out: it takes or returns other values",
  subset: "left out: this caller uses others",
  weight: "left out: others have more weight",
  node: "left out: the caller chose a node",
});

/** @param {{ decision: Decision, by?: string }} props `by` is the name of the calling service. */
export function NodeChoiceExplanation({ decision, by }) {
  const { service, registry, strategy, picked, known, nodes } = decision;
  const totalWeight = nodes.reduce(
    (sum, { weight = 0, leftOutBy }) => sum + (leftOutBy === "" ? weight : 0),
    0,
  );
  const nodesText = `${formatCount(known, "node")} of ${service}`;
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
          const failingText = unready === undefined ? "" : `, failing: ${unready}`;
          const isPicked = id === picked;
          const shareText = weight !== undefined && totalWeight > 0 && leftOutBy === ""
            ? `, gets ${Math.round(weight / totalWeight * 100)}% of the calls`
            : "";
          return html`
            <li key=${id} class=${isPicked ? "picked" : ""}>
              <code title=${`${id} at ${address}`}>${shortId(service, id)}</code>
              <span>${version}${shareText}${failingText}</span>
              <span>${isPicked
                ? "✓ picked"
                : leftOutBy === ""
                ? "could have been"
                : EXCLUSION_REASONS[leftOutBy.split("=", 1)[0]] ?? `left out by ${leftOutBy}`}</span>
            </li>
          `;
        })}
      </ul>
    </div>
  `;
}

/**
 * Returns the first characters of a node's ID, without the service's name as a prefix.
 *
 * @param {string} service
 * @param {string} id
 */
export function shortId(service, id) {
  return (id.startsWith(`${service}-`) ? id.slice(service.length + 1) : id).slice(0, 8);
}
