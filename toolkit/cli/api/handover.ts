/**
 * The messages that the gateway process of a site sends to `muon dev`. Under the `muon dev` of an earlier release, a
 * restarted gateway also takes over the port from the previous gateway process.
 *
 * @module
 */

import { errorReason } from "../../../runtime/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/model/span.ts";

export { API_HANDOVER_VARIABLE } from "../../../runtime/system/under_dev.ts";

/**
 * The value of the variable `API_HANDOVER_VARIABLE` with which `muon dev` also asks for a message about each request.
 * These messages are optional because the `muon dev` of an earlier release could not read them.
 */
export const HANDOVER_WITH_REQUESTS = "requests";

/**
 * The prefix of each output line that carries a {@link GatewayDevMessage}. It separates these lines from those that the
 * site's own code prints.
 */
export const GATEWAY_MESSAGE_PREFIX = "muon-gateway ";

/**
 * A message from the gateway to `muon dev`. `loaded`: the site has loaded and needs the port. `ready`: the gateway
 * listens. `request`: the gateway has responded to a request.
 */
export type GatewayDevMessage = { readonly state: "loaded" } | {
  readonly state: "ready";
  readonly paths: readonly string[];
} | { readonly state: "request"; readonly request: RecordedRequest };

/**
 * How long to wait for the previous gateway process to release the port, and the delay between two attempts to listen,
 * in ms.
 */
const PORT_RELEASE_TIMEOUT = 5_000;
const RETRY_DELAY = 10;

/** Formats a message for `muon dev` as a line of output. */
export function gatewayMessageLine(message: GatewayDevMessage): string {
  return `${GATEWAY_MESSAGE_PREFIX}${JSON.stringify(message)}\n`;
}

/** Calls `listen`, and retries for a limited time while the port is in use. */
export async function whenPortIsFree<T>(listen: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0;; waitedMs += RETRY_DELAY) {
    try {
      return await listen();
    } catch (error) {
      if (waitedMs >= PORT_RELEASE_TIMEOUT || errorReason(error) !== "address_in_use") throw error;
      await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY));
    }
  }
}
