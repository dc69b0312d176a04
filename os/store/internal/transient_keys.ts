/**
 * Identifies the keys whose deletion no watch needs to see.
 *
 * @module
 */

/** Matches the keys of outbox events and of their index by time, and the keys of the due times and queues of workflows. */
const TRANSIENT_KEY_PATTERN = /^muon\.(?:outbox(?:\.for|\.later|\.due)?|flow\/(?:due|queue))\//;

/**
 * Whether a store that retains deleted entries for its watches should purge this key early. Each outbox event has a new
 * key, so each list of the relay would otherwise read past all events of the last minutes.
 */
export function isTransientKey(key: string): boolean {
  return TRANSIENT_KEY_PATTERN.test(key);
}
