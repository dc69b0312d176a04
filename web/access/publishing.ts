/**
 * Checks and prepares the events that the gateway, a sidecar or a command publishes on behalf of a caller.
 *
 * @module
 */

import { type Mesh, MuonError, type PublishOptions, type Receipt, type Resource } from "../../mod.ts";
import { Metadata } from "../../plugin.ts";
import { encodeAccount, eventCredentials, withoutCredentials } from "../../runtime/events/credentials.ts";
import type { Publisher } from "../../runtime/events/events.ts";
import { processOf } from "../../runtime/mesh/process.ts";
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
 * Returns the metadata to publish for a caller.
 *
 * @param account The result of {@link encodeEventAccount}. Without it, the provider of `--auth` verifies a token in the metadata.
 */
export async function metadataToPublish(
  mesh: Pick<Mesh, "use">,
  metadata: Metadata,
  account: string | undefined,
): Promise<Metadata> {
  if (account === undefined) {
    if (metadata.has("authorization")) await enablePublisherVerification(mesh);
    return metadata;
  }
  return mesh.use(eventCredentials).keep ? metadata : withoutCredentials(metadata);
}

const PUBLISHER: Resource<Publisher> = {
  name: "publisher",
  open: (context) => processOf(context).publisher!,
};

/** Publishes an event for a caller, with the metadata of {@link metadataToPublish}. */
export async function publishAs(
  mesh: Pick<Mesh, "publish" | "use">,
  account: string | undefined,
  { topic, event, ...given }: { readonly topic: string; readonly event: unknown } & PublishOptions,
): Promise<Receipt> {
  const metadata = await metadataToPublish(mesh, Metadata.from(given.metadata), account);
  const options = { ...given, metadata };
  if (account === undefined) return await mesh.publish(topic, event, options);
  const publisher = mesh.use(PUBLISHER);
  const keepsCredentials = mesh.use(eventCredentials).keep;
  return await publisher.send(publisher.prepare(topic, event, options), { account, keepsCredentials });
}
