/**
 * Tells a loop that a bucket may have changed, without a watch. A watch would read all entries of its prefix.
 *
 * @module
 */

/** The key of the method. A program's own store may have a member of any name. */
export const FOLLOW_ANNOUNCEMENTS: unique symbol = Symbol("follow announcements");

/** A store whose server announces the writes of all processes. */
export interface WithAnnouncements {
  /**
   * Calls back after the writes to a bucket, and if an announcement may have been missed, until the signal is aborted. Call it
   * again with the same callback before each long wait, because the store may have lost its connection.
   *
   * @returns Whether announcements arrive now. Never rejects.
   */
  [FOLLOW_ANNOUNCEMENTS]?(bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean>;
}
