/**
 * Publishes events, and runs their handlers.
 *
 * @module
 */

export { EVENT_TIMEOUT } from "./internal/event_carrier.ts";
export { eventHandler } from "./internal/event_handler.ts";
export { publicationMetrics, subscriptionMetrics, SubscriptionStats } from "./internal/event_stats.ts";
export {
  createOtherBrokerFinder,
  DURABLE_BROKER_KEY,
  type FindElsewhere,
  readRegisteredServices,
  WrongBrokerError,
} from "./internal/other_brokers.ts";
export {
  combineHandlers,
  deliveryOptionsOf,
  groupMethodsByQueue,
  type HandleDelivery,
  keyedTopicsWatcher,
  mergeSubscriptionOptions,
  withDurableDefault,
  withoutPostponing,
} from "./internal/queue_handlers.ts";
export { type Provenance, Publisher } from "./internal/publisher.ts";
export { readEvents } from "./internal/stored_events.ts";
