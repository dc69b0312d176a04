/**
 * The messages that the gateway process of a site sends to `muon dev`.
 *
 * @module
 */

import type { RecordedRequest } from "../../../runtime/base/model/span.ts";

/**
 * The prefix of each output line that carries a {@link GatewayDevMessage}. It separates these lines from those that the
 * site's own code prints.
 */
export const GATEWAY_MESSAGE_PREFIX = "muon-gateway ";

/**
 * A message from the gateway to `muon dev`. `ready`: the gateway listens. `request`: the gateway has
 * responded to a request.
 */
export type GatewayDevMessage = {
  readonly state: "ready";
  readonly paths: readonly string[];
} | { readonly state: "request"; readonly request: RecordedRequest };

/** Formats a message for `muon dev` as a line of output. */
export function gatewayMessageLine(message: GatewayDevMessage): string {
  return `${GATEWAY_MESSAGE_PREFIX}${JSON.stringify(message)}\n`;
}
