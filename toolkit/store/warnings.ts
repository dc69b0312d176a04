/**
 * Warns about entries in a restore or a copy that are tied to the environment that they come from: signing keys, and
 * outbox events for another broker.
 *
 * @module
 */

import { AUTH_BUCKET, SECRETS_PREFIX, SIGNING_KEY } from "../../os/auth/layout.ts";
import { brokerOfKey, OUTBOX_PREFIXES } from "../../os/outbox/outbox_entries.ts";
import type { TransferSource } from "./transfer_types.ts";

/** The store that the entries are written to. */
export interface Destination {
  /** The store's namespace. Empty if it has none. */
  readonly namespace: string;
  /** The name of the command's broker. With `--worker`, that is the Worker's broker. */
  readonly broker: string;
  /** Whether the destination is a Worker's store, which `muon events` cannot reach. */
  readonly isWorker: boolean;
}

/**
 * Wraps a source, and adds a method that returns warnings about its entries. The warnings are known only after the
 * entries have been read.
 */
export function withWarnings(
  source: TransferSource,
  destination: Destination,
): TransferSource & { warnings(): string[] } {
  const brokerNames = new Set<string>();
  let hasSigningKey = false;
  return {
    ...source,
    async *entries() {
      for await (const entry of source.entries()) {
        const { key } = entry;
        hasSigningKey ||= key === SECRETS_PREFIX + SIGNING_KEY;
        if (key.startsWith(OUTBOX_PREFIXES.lanes) || key.startsWith(OUTBOX_PREFIXES.later)) {
          brokerNames.add(brokerOfKey(key));
        }
        yield entry;
      }
    },
    warnings() {
      const { namespace = destination.namespace } = source.origin?.() ?? {};
      const otherBrokerNames = [...brokerNames].filter((broker) => broker !== destination.broker);
      return [
        ...hasSigningKey && namespace !== destination.namespace ? [signingKeyWarning(namespace)] : [],
        ...otherBrokerNames.map((broker) => eventWarning(broker, destination)),
      ];
    },
  };
}

function signingKeyWarning(namespace: string): string {
  const sourceDescription = namespace === "" ? "a store without a namespace" : `the namespace ${namespace}`;
  return `The entries include the signing key of ${sourceDescription}, so the services there accept the tokens that are issued here. ` +
    `Unless the application moves, write to an empty store with --except ${AUTH_BUCKET}`;
}

function eventWarning(otherBroker: string, { broker, isWorker }: Destination): string {
  const start = `Events in the outbox wait for the broker ${otherBroker}`;
  const command = `muon events --reassign '${otherBroker}'`;
  return isWorker
    ? `${start}, so the Worker does not publish them. Run ${command} --to '${broker}' on a store outside of a Worker ` +
      "that has these entries, and bring them here again with --replace"
    : `${start}. If the services of this store have another broker, run ${command} with their settings`;
}
