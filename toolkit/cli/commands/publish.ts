/** `muon publish` */
import { type Mesh, MuonError } from "../../../mod.ts";
import { Metadata } from "../../../plugin.ts";
import { encodeAccount } from "../../../runtime/events/credentials.ts";
import { checked, defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { readInput } from "../input.ts";
import { printJson } from "../view/json.ts";

export default defineCommand({
  summary: "Publishes an event",
  usage: "TOPIC [EVENT]",
  words: ["topic", "any"],
  examples: [
    `publish order.placed '{"id":"o1"}'`,
    "publish order.placed id=o1 total:=9.5",
    "publish order.placed @event.json --required",
  ],
  flags: {
    required: { type: "boolean", help: "Exit with 1 if no subscriber accepts the event" },
    metadata: { type: "pairs", help: "Send key=value as metadata; may be repeated" },
    key: {
      type: "string",
      help: "Events with the same topic and key stay in order; needs a broker that can",
    },
  },
  needs: "mesh",
  changes: true,
  async run(io, commandLine) {
    const [topic, ...eventArgs] = commandLine.words;
    if (topic === undefined) {
      throw wrongUse("Which topic? Write it after publish", "muon publish order.placed id=o1");
    }
    const event = await readInput(eventArgs, { io });
    const { required: requiresSubscriber, metadata, key: orderingKey } = commandLine.flags;
    const mesh = await commandLine.mesh();
    const remotePublisher = io.guest?.publisher;
    remotePublisher?.checkMayPublish(topic);
    const eventMetadata = await checked(
      () => Metadata.from(metadata ?? {}).with(remotePublisher ? io.guest!.metadata : {}),
      "muon help publish",
    );
    const token = io.guest === undefined ? commandLine.setting("auth_token")?.trim() : undefined;
    const options = {
      required: requiresSubscriber,
      signal: io.signal,
      ...await publishOptionsWithAccount(io, { mesh, metadata: eventMetadata, token }),
      ...(orderingKey === undefined ? {} : { key: orderingKey }),
    };
    const { id: eventId, accepted: acceptedCount } = await checked(
      () => mesh.publish(topic, event ?? {}, options),
      "muon help publish",
    );
    if (io.json) printJson(io, { id: eventId, accepted: acceptedCount });
    else io.out(`${eventId} taken by ${acceptedCount}\n`);
    return 0;
  },
});

/**
 * Returns the publish options that attach an account to an event. The account is that of the remote user, of the token
 * in the event's metadata, or of `token`.
 */
async function publishOptionsWithAccount(
  io: Io,
  { mesh, metadata, token }: {
    readonly mesh: Mesh;
    readonly metadata: Metadata;
    readonly token: string | undefined;
  },
): Promise<{ readonly metadata: Metadata }> {
  const hasAuthorization = metadata.has("authorization");
  if (!hasAuthorization && !token) return { metadata };
  const { publishOptionsFor } = await import("../../../web/access/publishing.ts");
  if (hasAuthorization) return await publishOptionsFor(mesh, metadata, io.guest?.publisher?.account);
  const { openAuthenticator } = await import("../../../web/access/tokens.ts");
  try {
    const account = encodeAccount(await openAuthenticator(mesh).verify(token!));
    return await publishOptionsFor(mesh, metadata.with({ authorization: `Bearer ${token}` }), account);
  } catch (error) {
    // Only warn, and publish without an account, because the token may be meant for the registry or the store.
    const reason = MuonError.from(error).detail;
    writeNote(
      io,
      `The event has no account, as MUON_AUTH_TOKEN was not accepted: ${reason}`,
      "name its provider with --auth",
    );
    return { metadata };
  }
}
