/**
 * Responds to a client's query for the options of a service's methods. The query does not count as a call of the
 * program: no scope, metric or log sees it.
 *
 * @module
 */

import { RESERVED_HANDLER, type ServiceDefinition } from "../../base/model/definition.ts";
import { describeOptions, type MethodOptions, ONLY_OPTIONS } from "../../base/schema/description.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { utf8 } from "../../base/util/bytes.ts";

const DESCRIBE_ENDPOINT = `${RESERVED_HANDLER}.Describe`;

/** Whether a call asks only for the options of methods. */
export function asksForOptions(call: IncomingCall): boolean {
  const { head } = call;
  // Check the body last, because reading it makes an HTTP call encode its fields.
  return head.endpoint === DESCRIBE_ENDPOINT && head.metadata.has(ONLY_OPTIONS) &&
    head.contentType === "application/json" && call.body !== undefined;
}

/**
 * Responds to a call that requests only the options of methods.
 *
 * @param service `undefined` if the node does not serve the service, or not to this caller. The client learns the
 *   reason from the real call that follows.
 */
export function replyWithOptions(call: IncomingCall, service: ServiceDefinition | undefined): void {
  const endpoints = service?.endpoints.map((endpoint): MethodOptions => ({
    ...describeOptions(endpoint),
    // Send the timeout as a string, because JSON has no number for `Infinity`.
    ...(endpoint.timeout === undefined ? {} : { timeout: String(endpoint.timeout) }),
  }));
  call.reply(utf8(JSON.stringify({ endpoints })));
}
