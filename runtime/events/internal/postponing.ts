/**
 * Handles a handler's request to postpone an event on a broker that does not support postponing.
 *
 * @module
 */

import { isPostponement } from "../../broker/broker.ts";
import type { Logger } from "../../base/log/log.ts";
import type { HandleDelivery } from "./queue_handlers.ts";

/** Wraps a handler so that each request to postpone an event is logged, and becomes an ordinary retry. */
export function withoutPostponing(handle: HandleDelivery, log: Logger): HandleDelivery {
  return async (delivery) => {
    const verdict = await handle(delivery);
    if (!isPostponement(verdict)) return verdict;
    const { topic, message: { id }, attempt } = delivery;
    log.warn("the broker cannot postpone an event, so this delivery uses up an attempt", {
      topic,
      id,
      attempt,
    });
    return { retry: verdict.retry };
  };
}
