/**
 * Checks and prepares the events that the gateway, a sidecar or a command publishes on behalf of a caller.
 *
 * @module
 */

import { type Mesh, MuonError } from "../../mod.ts";
import { Metadata } from "../../plugin.ts";
import { encodeAccount, eventCredentials, isCredential, VOUCHED } from "../../runtime/events/credentials.ts";
import type { Account } from "./authorize.ts";
import { enablePublisherVerification } from "./tokens.ts";

/** The topics in which muon's services record changes, such as `muon.auth.changed`. */
const AUDIT_TOPIC = /^muon\.\w+\.changed$/i;

/**
 * @throws {MuonError} `permission_denied` for an audit topic, unless the patterns of the account's API key name exactly
 *   that topic.
 */
export function checkAuditTopic(topic: string, account: Account | undefined): void {
  if (!AUDIT_TOPIC.test(topic) || account?.patterns?.includes(topic)) return;
  throw new MuonError(
    "permission_denied",
    `muon records its changes in ${topic}: only a key that names it exactly may publish there`,
    { id: "muon.api" },
  );
}

/**
 * Encodes the account of a verified token so that an event can carry it. Returns `undefined` for a caller without a
 * token.
 */
export function encodeEventAccount(account: Account | undefined): string | undefined {
  return account?.claims &&
    encodeAccount({ id: account.name, scopes: account.scopes ?? [], claims: account.claims });
}

/**
 * Returns the options of `publish` for an event with this metadata.
 *
 * @param account The result of {@link encodeEventAccount}. Without it, the provider of `--auth` verifies a token in the metadata.
 */
export async function publishOptionsFor(
  mesh: Pick<Mesh, "use">,
  metadata: Metadata,
  account: string | undefined,
): Promise<{ readonly metadata: Metadata }> {
  if (account === undefined) {
    if (metadata.has("authorization")) await enablePublisherVerification(mesh);
    return { metadata };
  }
  const { keep } = mesh.use(eventCredentials);
  const forwardedMetadata = Metadata.from([...metadata].filter(([name]) => keep || !isCredential(name)));
  const options = { metadata: forwardedMetadata, [VOUCHED]: { account, keep } };
  return options;
}
