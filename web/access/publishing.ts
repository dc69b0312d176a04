/**
 * Events that the gateway, a sidecar or a command publishes for someone else.
 *
 * @module
 */

import { type Mesh, MuonError } from "../../mod.ts";
import { Metadata } from "../../plugin.ts";
import {
  encodeAccount,
  eventCredentials,
  isCredential,
  VOUCHED,
} from "../../runtime/events/event_credentials.ts";
import type { Account } from "./authorize.ts";
import { verifyPublishers } from "./tokens.ts";

/** The topics in which muon's services record changes, such as `muon.auth.changed`. */
const AUDIT_TOPIC = /^muon\.\w+\.changed$/i;

/** @throws {MuonError} `permission_denied` for an audit topic, unless the account's key names it. */
export function checkTopic(topic: string, account: Account | undefined): void {
  if (!AUDIT_TOPIC.test(topic) || account?.patterns?.includes(topic)) return;
  throw new MuonError(
    "permission_denied",
    `muon records its changes in ${topic}: only a key that names it exactly may publish there`,
    { id: "muon.api" },
  );
}

/** Returns the account of a verified token as an event carries it; `undefined` for other callers. */
export function carriedAccount(account: Account | undefined): string | undefined {
  return account?.claims &&
    encodeAccount({ id: account.name, scopes: account.scopes ?? [], claims: account.claims });
}

/**
 * Returns the options of `publish` for an event with this metadata.
 *
 * @param account The result of {@link carriedAccount}. Without it, the provider of `--auth` verifies a token in the metadata.
 */
export async function publishingAs(
  mesh: Pick<Mesh, "use">,
  metadata: Metadata,
  account: string | undefined,
): Promise<{ readonly metadata: Metadata }> {
  if (account === undefined) {
    if (metadata.has("authorization")) await verifyPublishers(mesh);
    return { metadata };
  }
  const { keep } = mesh.use(eventCredentials);
  const kept = Metadata.from([...metadata].filter(([name]) => keep || !isCredential(name)));
  const options = { metadata: kept, [VOUCHED]: { account, keep } };
  return options;
}
