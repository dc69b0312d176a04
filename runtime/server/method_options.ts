/**
 * Tells a client the options of a service's methods. It is not a call of the program: no scope, metric or log sees it.
 *
 * @module
 */

import { RESERVED_HANDLER, type ServiceDefinition } from "../model/definition.ts";
import { describeOptions, type MethodOptions, ONLY_OPTIONS } from "../model/schema/description.ts";
import type { IncomingCall } from "../transport/transport.ts";
import { utf8 } from "../util/bytes.ts";

const DESCRIBE = `${RESERVED_HANDLER}.Describe`;

/** Whether a call asks only for the options of methods. */
export function asksForOptions(call: IncomingCall): boolean {
  const { head } = call;
  // The body comes last, because reading it makes an HTTP call encode its fields.
  return head.endpoint === DESCRIBE && head.metadata.has(ONLY_OPTIONS) &&
    head.contentType === "application/json" && call.body !== undefined;
}

/**
 * Responds to such a call.
 *
 * @param service `undefined` if the node does not serve it, or not to this caller. The call that follows gets the reason.
 */
export function replyWithOptions(call: IncomingCall, service: ServiceDefinition | undefined): void {
  const endpoints = service?.endpoints.map((endpoint): MethodOptions => ({
    ...describeOptions(endpoint),
    // JSON has no number for a timeout without a limit.
    ...(endpoint.timeout === undefined ? {} : { timeout: String(endpoint.timeout) }),
  }));
  call.reply(utf8(JSON.stringify({ endpoints })));
}
