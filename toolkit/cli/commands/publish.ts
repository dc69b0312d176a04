/** `muon publish` */
import { type Mesh, MuonError, type Receipt } from "../../../mod.ts";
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
    const sender = await senderOf(io, { mesh, metadata: eventMetadata, token });
    const options = {
      required: requiresSubscriber,
      signal: io.signal,
      metadata: sender.metadata,
      ...(orderingKey === undefined ? {} : { key: orderingKey }),
    };
    const publish = async (): Promise<Receipt> => {
      if (!sender.metadata.has("authorization")) return await mesh.publish(topic, event ?? {}, options);
      const { publishAs } = await import("../../../web/access/publishing.ts");
      return await publishAs(mesh, sender.account, { topic, event: event ?? {}, ...options });
    };
    const { id: eventId, accepted: acceptedCount } = await checked(publish, "muon help publish");
    if (io.json) printJson(io, { id: eventId, accepted: acceptedCount });
    else io.out(`${eventId} taken by ${acceptedCount}\n`);
    return 0;
  },
});

/**
 * Returns the metadata and the verified account of an event. The account is that of the remote user, or of `token`.
 * Without either, a token in the metadata is verified when the event is sent.
 */
async function senderOf(
  io: Io,
  { mesh, metadata, token }: {
    readonly mesh: Mesh;
    readonly metadata: Metadata;
    readonly token: string | undefined;
  },
): Promise<{ readonly metadata: Metadata; readonly account?: string | undefined }> {
  if (metadata.has("authorization")) return { metadata, account: io.guest?.publisher?.account };
  if (!token) return { metadata };
  const { openAuthenticator } = await import("../../../web/access/tokens.ts");
  try {
    const account = encodeAccount(await openAuthenticator(mesh).verify(token));
    return { metadata: metadata.with({ authorization: `Bearer ${token}` }), account };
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
