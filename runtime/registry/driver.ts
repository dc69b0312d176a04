/**
 * What the implementation of a registry builds on: it follows or polls a server, and renews registrations.
 *
 * @module
 */

export {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  type RecordWriter,
} from "./internal/followed.ts";
export { FOREIGN_OPTIONS, FOREIGN_PROTOCOLS, foreignRecord, protocolFromHints } from "./internal/foreign.ts";
export { applyEvent, RecordHub } from "./internal/hub.ts";
export { createPolledRegistry, type PolledBackend, type PolledRegistryOptions } from "./internal/polled.ts";
export {
  byNode,
  checkDeregistration,
  checkRegistration,
  keyOf,
  parseStored,
  SHARED_ID,
} from "./internal/registration.ts";
export { SkippedRecordLog } from "./internal/skipped.ts";
export { hashOf } from "./stored/format.ts";
