/**
 * Adapts the entries of a restore or a copy that are tied to the environment that they come from: signing keys, sessions
 * and waiting events.
 *
 * @module
 */

import {
  PUBLIC_KEYS_PREFIX,
  REFRESH_TOKENS_PREFIX,
  SECRETS_PREFIX,
  SESSIONS_PREFIX,
  SIGNING_KEY,
} from "../../os/auth/layout.ts";
import { OUTBOX_PREFIXES } from "../../os/outbox/outbox_entries.ts";
import { preconditionError, type TransferSource } from "./transfer.ts";

/** The store that the entries are written to. */
export interface Destination {
  /** Whether the store gets the signing keys and sessions of the source. `undefined` if the user has not said. */
  readonly logins: "keep" | "omit" | undefined;
  /** The name of the command's broker. With `--worker`, that is the Worker's broker. */
  readonly broker: string;
  /** Whether the user has named that broker. Otherwise it is a default, which the services may not have. */
  readonly isBrokerNamed: boolean;
  /** Whether the store is a file of this host, as the default broker is. */
  readonly isFile: boolean;
}

const CHOOSE_LOGINS =
  "The source has signing keys or sessions. To recover or move this environment, add --logins keep. " +
  "For another, such as staging, add --logins omit, or each would accept the tokens of the other";

/** The prefixes after which the key of a waiting event, or of its index entry, has the name of its broker. */
const EVENT_PREFIXES = [OUTBOX_PREFIXES.lanes, OUTBOX_PREFIXES.later, OUTBOX_PREFIXES.due];

/**
 * Returns a source with or without signing keys and sessions, and whose events wait for the broker of the destination.
 *
 * Reading it fails at a key or a session unless the user has chosen, because a recovery looks like a copy into staging.
 * It fails at an event unless the broker is named. Only a file takes the events of the default broker without that,
 * because the services of a server seldom use the default.
 *
 * Its method `notes` describes these changes, once the entries have been read.
 */
export function adaptedTo(
  source: TransferSource,
  destination: Destination,
): TransferSource & { notes(): string[] } {
  const ownBroker = encodeURIComponent(destination.broker);
  const isOmitted = (key: string): boolean => destination.logins === "omit" && isLoginKey(key);
  const otherBrokers = new Set<string>();
  let hasOwnEvents = false;
  let omitsLogins = false;
  return {
    ...source,
    // The destination keeps its own keys and sessions, also with `--replace`.
    covers: (key) => !isOmitted(key) && (source.covers?.(key) ?? true),
    async *entries() {
      for await (const entry of source.entries()) {
        const [before, broker, after] = splitAtBroker(entry.key);
        hasOwnEvents ||= broker === ownBroker;
        if (destination.logins === undefined && isLoginKey(entry.key)) throw preconditionError(CHOOSE_LOGINS);
        if (isOmitted(entry.key)) omitsLogins = true;
        else if (broker === undefined) yield entry;
        else if (!destination.isBrokerNamed && !(broker === ownBroker && destination.isFile)) {
          throw unnamedBrokerError(broker);
        } else if (broker === ownBroker) yield entry;
        else {
          otherBrokers.add(broker);
          // If the source already has events for the named broker, this is no move: its services use several brokers.
          // That is known before the writes, because a transfer reads its source once to check it.
          yield hasOwnEvents ? entry : { ...entry, key: `${before}${ownBroker}${after}` };
        }
      }
    },
    notes: () => [
      ...omitsLogins ? ["The signing keys and sessions are left out: users log in again"] : [],
      ...Array.from(otherBrokers, nameOf).map((broker) =>
        hasOwnEvents
          ? `The source has events for several brokers, so those for ${broker} stay with it`
          : `The events that waited for ${broker} now wait for ${destination.broker}`
      ),
    ],
  };
}

/** Whether an entry lets a token be issued or accepted. Accounts and rules do not. */
function isLoginKey(key: string): boolean {
  return key === SECRETS_PREFIX + SIGNING_KEY ||
    [PUBLIC_KEYS_PREFIX, SESSIONS_PREFIX, REFRESH_TOKENS_PREFIX].some((prefix) => key.startsWith(prefix));
}

/** Splits the key of a waiting event around the encoded name of its broker. Any other key has no parts. */
function splitAtBroker(key: string): readonly string[] {
  const prefix = EVENT_PREFIXES.find((prefix) => key.startsWith(prefix)) ?? LEFT_EVENT_PREFIX.exec(key)?.[0];
  const end = prefix === undefined ? -1 : key.indexOf("/", prefix.length);
  return end < 0 ? [] : [prefix!, key.slice(prefix!.length, end), key.slice(end)];
}

/** The start of the key of an event that is left to the service that wrote it. */
const LEFT_EVENT_PREFIX = /^muon\.outbox\.refused\/left\/[^/]+\//;

function nameOf(encodedBroker: string): string {
  try {
    return decodeURIComponent(encodedBroker);
  } catch {
    return encodedBroker;
  }
}

function unnamedBrokerError(encodedBroker: string): Error {
  return preconditionError(
    `Events in the outbox wait for the broker ${
      nameOf(encodedBroker)
    }. Name the broker of the services that will use ` +
      "this store, with --broker or MUON_BROKER, and it gets these events. To leave them out, add --except muon.outbox",
  );
}
