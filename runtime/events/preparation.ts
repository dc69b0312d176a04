/**
 * The steps that prepare an event for its broker, which an outbox also takes when it stores an event.
 *
 * @module
 */

export { checkMetadataKeys, decodeEvent, FORMAT_HEADER, metadataOf } from "./internal/event_codec.ts";
export { eventInvocation, interceptEvent } from "./internal/event_interceptors.ts";
export { checkGuarantees } from "./internal/guarantees.ts";
export { initialMetadataOf, type PreparedEvent, prepareEvent } from "./internal/prepared_event.ts";
export type { RecordForm } from "./internal/record_options.ts";
