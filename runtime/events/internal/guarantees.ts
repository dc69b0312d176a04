/**
 * Refuses the options of an event that promise something which its broker cannot keep.
 *
 * @module
 */

import { brokersInsteadOf } from "../../broker/rules.ts";
import type { Broker } from "../../broker/broker.ts";
import { isSystemTopic } from "../../broker/no_broker.ts";
import type { PublishOptions } from "../../base/model/call.ts";
import { MuonError } from "../../base/model/errors.ts";

/**
 * Checks an event's `key` and `required` against the broker of its topic.
 *
 * @throws {MuonError} `unimplemented`, if the broker keeps no order, or cannot count subscribers.
 */
export function checkGuarantees(
  broker: Broker,
  topic: string,
  { key, required }: Pick<PublishOptions, "key" | "required">,
): void {
  const { can, name } = broker;
  // In a test, the durable queues keep the order. muon's own events have keys, which the program did not ask for.
  if (can?.simulatesDurable || isSystemTopic(topic)) return;
  if (key !== undefined && key !== null && !can?.ordered) {
    throw refusal(
      `The event on "${topic}" has a key, but the ${name} broker keeps no order. Remove the option key if the order ` +
        `does not matter. Otherwise choose a broker that keeps it${brokersInsteadOf(broker, "ordered")}`,
    );
  }
  if (required && can?.uncounted) {
    throw refusal(
      `The event on "${topic}" is required, but the ${name} broker cannot tell whether it has subscribers. Remove the ` +
        "option required",
    );
  }
}

function refusal(detail: string): MuonError {
  return new MuonError("unimplemented", detail, { id: "muon.client", notProcessed: true });
}
