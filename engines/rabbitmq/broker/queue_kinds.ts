/**
 * Finds the kinds of queues whose events muon cannot keep. An operator or another program may have created a queue.
 *
 * @module
 */

import { messageOf } from "../../../runtime/model/errors.ts";
import { isDenied, type Site } from "./topology.ts";

/** What each kind does to events. */
export const UNSAFE_KINDS = {
  stream:
    "is a stream: it keeps no position, so events are missed while no subscriber runs, and each reader gets muon's retries",
  transient: "is not durable: a restart of RabbitMQ deletes it with its events",
  autoDelete: "has auto-delete: RabbitMQ deletes it with its events when its last subscriber stops",
} as const;

/** Returns what is wrong with a queue that exists; `undefined` if nothing is, or if the account cannot find that out. */
export async function unsafeKindOf({ rabbit, management }: Site, queue: string): Promise<string | undefined> {
  const settings = await management?.queue(queue).catch((): undefined => undefined);
  if (settings?.type === "stream") return UNSAFE_KINDS.stream;
  if (settings?.durable === false) return UNSAFE_KINDS.transient;
  if (settings !== undefined) return settings.auto_delete ? UNSAFE_KINDS.autoDelete : undefined;
  try {
    await rabbit.use((channel) => channel.assertQueue(queue, { durable: true }));
    return undefined;
  } catch (error) {
    if (isDenied(error)) return undefined;
    // AMQP tells a queue's kind nowhere else. The server names only the first difference, and begins with these.
    const [, name = "", rest = ""] = /inequivalent arg '([\w-]+)'(.*)/s.exec(messageOf(error)) ?? [];
    if (name === "durable") return UNSAFE_KINDS.transient;
    if (name === "auto_delete") return UNSAFE_KINDS.autoDelete;
    const isStream = /^x-(max-age|stream-)/.test(name) ||
      name === "x-queue-type" && /current is.*'stream'/.test(rest);
    return isStream ? UNSAFE_KINDS.stream : undefined;
  }
}
