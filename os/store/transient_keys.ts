/**
 * The keys whose deletion no watch needs to see.
 *
 * @module
 */

/** The events of the store's outbox, their index by time, and the times and queues of workflows. */
const TRANSIENT = /^muon\.(?:outbox(?:\.for|\.later|\.due)?|flow\/(?:due|queue))\//;

/**
 * Whether a store that keeps deleted entries for its watches should remove this one early. Each event of the outbox has a
 * new key, and each list of the relay would otherwise read past all events of the last minutes.
 */
export function isTransient(key: string): boolean {
  return TRANSIENT.test(key);
}
