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
export const ACCEPTED: readonly Accepted[] = [
  {
    name: "muon/gateway Gateway",
    message: "Property '#private' is missing in type 'GatewayCatalog' but required in type 'Catalog'.",
    reason:
      "A handler's catalog must be assignable to a gateway's, and users may fake it. The class is not exported, " +
      "so only a program that disposes the catalog instead of its gateway sees the difference.",
  },
];
