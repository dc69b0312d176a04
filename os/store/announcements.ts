/**
 * Notifies a polling loop that a bucket may have changed. A watch is not used for this, because it would first read all
 * entries of its prefix.
 *
 * @module
 */

/**
 * The key of the method that subscribes to write notifications. It is a symbol because a program's own store may have a
 * member of any name.
 */
export const FOLLOW_ANNOUNCEMENTS: unique symbol = Symbol("follow announcements");

/** A store whose server sends a notification (an announcement) for the writes of all processes. */
export interface WithAnnouncements {
  /**
   * Calls `announced` after writes to a bucket, and whenever a notification may have been missed, until the signal is
   * aborted. Call this method again with the same callback before each long wait, because the store may have lost its
   * connection.
   *
   * @returns Whether notifications are currently arriving. Never rejects.
   */
  [FOLLOW_ANNOUNCEMENTS]?(bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean>;
}
