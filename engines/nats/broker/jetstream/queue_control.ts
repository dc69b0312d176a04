/**
 * Pauses a queue of the `jetstream` broker, by pausing its two JetStream consumers.
 *
 * @module
 */

import { type QueueControl, serverRetentionText } from "../../../../runtime/broker/queue_control.ts";
import { MuonError } from "../../../../runtime/base/model/errors.ts";
import type { Nats } from "../../client/nats.ts";
import { type ConsumerLocation, nullIfMissing } from "./queues.ts";
import { type JetStream, NANOS_PER_MS } from "./streams.ts";

/** The end of a pause. JetStream needs one, and counts the time until then in 63 bits of ns. */
const END_OF_PAUSE = "2200-01-01T00:00:00Z";

/** Returns the operations on a queue, or `undefined` if muon has no such queue on the server. */
export async function controlJetStreamQueue(
  { manager: { consumers, streams }, layout: { redelivery } }: JetStream,
  { stream, name, nats }: ConsumerLocation & { readonly nats: Nats },
): Promise<QueueControl | undefined> {
  // Look for the consumer of redelivered events, because a consumer that only other programs use has none.
  const redeliveryName = `${stream}+${name}`;
  if (await consumers.info(redelivery.name, redeliveryName).catch(nullIfMissing) === null) return undefined;
  return {
    async setPaused(isPaused) {
      const version = nats.connection.info?.version ?? "";
      const [major = 0, minor = 0] = version.split(".").map(Number);
      if (major === 2 && minor < 11) {
        const detail = `NATS ${version} cannot pause a queue: use 2.11 or later`;
        throw new MuonError("unimplemented", detail, { id: "muon.broker" });
      }
      const until = new Date(isPaused ? END_OF_PAUSE : 0);
      try {
        await consumers.pause(stream, name, until);
        await consumers.pause(redelivery.name, redeliveryName, until);
      } catch (error) {
        throw nats.error(`${isPaused ? "pause" : "resume"} the queue`, error);
      }
    },

    async describeRetention() {
      // The account may lack the permission to read the stream's settings.
      const info = await streams.info(stream).catch((): undefined => undefined);
      if (info === undefined) return serverRetentionText("NATS", undefined);
      const { max_age, max_bytes, max_msgs } = info.config;
      return serverRetentionText("NATS", { ms: max_age / NANOS_PER_MS, bytes: max_bytes, events: max_msgs });
    },
  };
}
