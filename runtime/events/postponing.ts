/**
 * Postponed events on a broker that cannot postpone.
 *
 * @module
 */

import { isPostponement } from "../broker/broker.ts";
import type { Logger } from "../system/log.ts";
import type { HandleDelivery } from "./queue_handlers.ts";

/** Returns a handler whose postponements are logged, and become ordinary retries. */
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
