/**
 * The changes to types of the last release that are accepted, although a program may no longer compile. Only a change
 * that repairs programs of an earlier release belongs here. The check fails if an entry is no longer needed.
 *
 * @module
 */

/** A break that is accepted. */
export interface Accepted {
  /** The name that the check prints. */
  readonly name: string;
  /** The last line of the compiler's message. */
  readonly message: string;
  readonly reason: string;
}

/** Empty this list after a release. */
export const ACCEPTED: readonly Accepted[] = [];
