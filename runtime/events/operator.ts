/**
 * What an operator sees of a broker: its name, its dead letters and its delayed events.
 *
 * @module
 */

export { brokerNameOf, normalizedServerName } from "./internal/broker_name.ts";
export {
  countDeadLetters,
  type DeadLetterFilter,
  listDeadLetters,
  redriveDeadLetters,
  removeDeadLetters,
} from "./internal/dead_letters.ts";
export {
  DELAYED_LIST_LIMITS,
  delayedEventNameOf,
  type DelayedEventSource,
  deliverNow,
  listDelayedEvents,
  mergeDelayedEventLists,
  scheduledQueryOf,
} from "./internal/delayed_events.ts";
