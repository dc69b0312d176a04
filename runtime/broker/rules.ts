/**
 * The rules that brokers and their users share: abilities, retries, patterns, and what identifies an event.
 *
 * @module
 */

export {
  BROKER_ABILITIES,
  brokersInsteadOf,
  mayAcceptPattern,
  suggestBrokersWith,
} from "./internal/abilities.ts";
export {
  checkSubscribe,
  type DeliveryPolicy,
  INBOX_ABILITIES,
  postponeRefusal,
  retryDelay,
  STORED_RETRY,
} from "./internal/delivery_policy.ts";
export {
  LETTER_KEYS,
  notBeforeOf,
  OCCURRENCE_HEADER,
  occurrenceOf,
  uniqueIdOf,
  withOccurrence,
} from "./internal/event_identity.ts";
export {
  contentTypeOf,
  isMuonsHeader,
  isTrustedHeader,
  TIME_HEADER,
  withoutCopiedHeaders,
  withoutHeaders,
} from "./internal/headers.ts";
export { HANDLED_RETENTION } from "./internal/old_letters.ts";
export { countToReachBytes, PAGE_BYTES } from "./internal/pages.ts";
export { patternCovers, patternsOverlap } from "./internal/patterns.ts";
export {
  matchesScheduledQuery,
  type ScheduledMessage,
  type ScheduledMessages,
  type ScheduledQuery,
  soonestOf,
} from "./internal/scheduled.ts";
export { LetterNotRemoved, type LetterStore, type StoredLetter } from "./internal/stored_letters.ts";
